package links

import (
	"io"
	"sync/atomic"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The broker of a removed link may be paused until another broker runs the link anew. The test's consumer
// stands for that successor, which the paused broker doesn't know of.
func TestACleanUpKeepsAnUpstreamQueueThatHasAConsumer(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	line := up.proxy()
	var connections atomic.Int64
	line.Rewrite(func(sent io.Reader) io.Reader {
		connections.Add(1)
		return sent
	})
	down.read("#")
	down.federate("news", up.uriAt(line.Address()), "")
	up.awaitKeys("#")
	up.Subscribe(up.helpers("queues")[0])

	before := connections.Load()
	down.change("DELETE", "policies/VHOST/federate", "")
	wait.For(t, "the clean-up to try again", func() bool { return connections.Load() >= before+3 || len(up.helpers("queues")) == 0 })
	if len(up.helpers("queues")) != 1 || len(up.helpers("exchanges")) != 1 {
		t.Fatal(bt.BrokenPromise + "the clean-up has deleted a queue in use, or its exchange; want both kept")
	}
	bt.Must(t, up.Close())
	wait.For(t, "the unused queue to be deleted", func() bool { return len(up.helpers("queues"))+len(up.helpers("exchanges")) == 0 })
}
