package links

import (
	"bytes"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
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

// Without the lock, a paused broker's deletion could hit the queue of a link that was defined again.
func TestACleanUpDeletesNothingWithoutItsLock(t *testing.T) {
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
	up.change("PUT", "vhost-limits/VHOST/max-queues", `{"value":1}`)

	before := connections.Load()
	down.change("DELETE", "policies/VHOST/federate", "")
	wait.For(t, "the clean-up to try again", func() bool { return connections.Load() >= before+3 || len(up.helpers("queues")) == 0 })
	if len(up.helpers("queues")) != 1 {
		t.Fatal(bt.BrokenPromise + "the clean-up has deleted the queue without its lock; want it kept")
	}
	up.change("DELETE", "vhost-limits/VHOST/max-queues", "")
	wait.For(t, "the queue to be deleted", func() bool { return len(up.helpers("queues")) == 0 })
}

// lockWarnings counts a log's warnings about a refused lock. Each write is one line.
type lockWarnings struct{ atomic.Int64 }

func (w *lockWarnings) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("level=WARN")) && bytes.Contains(line, []byte("refuses the clean-up's lock")) {
		w.Add(1)
	}
	return len(line), nil
}

func TestACleanUpWarnsOnceWhenItHasNoPermissionForItsLock(t *testing.T) {
	t.Parallel()
	var warnings lockWarnings
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.Logger = slog.New(slog.NewTextHandler(&warnings, nil)) })
	up, down := newSite(t, b, "up"), newSite(t, b, "down")
	line := up.proxy()
	var connections atomic.Int64
	line.Rewrite(func(sent io.Reader) io.Reader {
		connections.Add(1)
		return sent
	})
	down.read("#")
	down.federate("news", up.uriAt(line.Address()), "")
	up.awaitKeys("#")
	up.change("PUT", "permissions/VHOST/guest", `{"configure":"[^L]$","write":".*","read":".*"}`)

	down.change("DELETE", "policies/VHOST/federate", "")
	wait.For(t, "a warning about the lock", func() bool { return warnings.Load() > 0 })
	before := connections.Load()
	wait.For(t, "the clean-up to try again", func() bool { return connections.Load() >= before+2 })
	up.change("PUT", "permissions/VHOST/guest", bt.AllPermissions)
	wait.For(t, "the queue to be deleted", func() bool { return len(up.helpers("queues")) == 0 })
	if got := warnings.Load(); got != 1 {
		t.Errorf("the clean-up has warned %d times, want once", got)
	}
}

// pausedSender calls pause before it passes on a request to delete a queue.
type pausedSender struct {
	io.Reader
	pause func()
}

func (s pausedSender) Read(b []byte) (int, error) {
	const queueDelete = "\x00\x32\x00\x28" // the class 50 and the method 40
	n, err := s.Reader.Read(b)
	if bytes.Contains(b[:n], []byte(queueDelete)) {
		s.pause()
	}
	return n, err
}

// The deletion of a quorum queue has no condition, so only the lock protects the new link's messages.
func TestALinkWaitsForTheLateDeletionOfItsQueue(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	line := up.proxy()
	var isPaused atomic.Bool
	resumed := make(chan struct{})
	resume := sync.OnceFunc(func() { close(resumed) })
	defer resume()
	line.Rewrite(func(sent io.Reader) io.Reader {
		return pausedSender{sent, func() {
			isPaused.Store(true)
			<-resumed
		}}
	})
	deliveries := down.read("#")
	down.federate("news", up.uriAt(line.Address()), `,"queue-type":"quorum"`)
	up.awaitKeys("#")
	down.change("DELETE", "policies/VHOST/federate", "")
	wait.For(t, "the clean-up to send its deletion", isPaused.Load)

	down.putPolicy("^news$", `"federation-upstream":"source"`)
	down.awaitLink(apitypes.LinkTerminated, "still cleaning up")
	resume()
	down.awaitLink(apitypes.LinkRunning, "")
	up.awaitKeys("#")
	up.tell("after")
	if d := bt.Next(t, deliveries); string(d.Body) != "after" {
		t.Errorf("the new link has brought %q, want after", d.Body)
	}
}

func TestARenamedClusterEmptiesAQueueThatItWouldKeep(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	line, deliveries := up.proxy(), down.read("#")
	down.federate("news", up.uriAt(line.Address()), `,"resource-cleanup-mode":"never"`)
	up.awaitKeys("#")
	line.Break()
	down.awaitLink(apitypes.LinkTerminated, "")
	up.tell("first second")
	down.change("PUT", "cluster-name", `{"name":"east"}`)
	line.Heal()
	expectWords(t, deliveries, "first second")
}

// Without if-empty, the deletion would take along a message that arrives after the count.
func TestARenamedClusterKeepsItsEmptiedQuorumQueue(t *testing.T) {
	t.Parallel()
	up, down := twoSites(t)
	line, deliveries := up.proxy(), down.read("#")
	down.federate("news", up.uriAt(line.Address()), `,"queue-type":"quorum"`)
	up.awaitKeys("#")
	old := up.helpers("queues")[0]
	line.Break()
	down.awaitLink(apitypes.LinkTerminated, "")
	up.tell("first second")
	down.change("PUT", "cluster-name", `{"name":"east"}`)
	line.Heal()
	expectWords(t, deliveries, "first second")
	isLock := func(queue string) bool { return strings.HasSuffix(queue, " L") }
	wait.For(t, "the clean-up to end", func() bool { return !slices.ContainsFunc(up.helpers("queues"), isLock) })
	if !slices.Contains(up.helpers("queues"), old) {
		t.Fatal(bt.BrokenPromise + "the clean-up has deleted the quorum queue; want it kept")
	}
}

// The test's consumer stands for another cluster of the old name, which a RabbitMQ upstream can't tell from this one.
func TestARenamedClusterKeepsTheExchangeOfAQueueInUse(t *testing.T) {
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
	exchange := up.helpers("exchanges")[0]

	down.change("PUT", "cluster-name", `{"name":"east"}`)
	up.awaitKeys("#", "#")
	down.awaitLink(apitypes.LinkRunning, "")
	before := connections.Load()
	wait.For(t, "a whole try of the clean-up", func() bool { return connections.Load() >= before+4 }) // Each try connects twice.
	if !slices.Contains(up.helpers("exchanges"), exchange) {
		t.Fatal(bt.BrokenPromise + "the clean-up has deleted the exchange of a queue in use; want it kept")
	}
}

func TestAnEndedLinkLeavesItsWaitingMessagesAtTheUpstream(t *testing.T) {
	t.Parallel()
	displace := func(down *site) {
		down.change("PUT", "policies/VHOST/other", `{"pattern":".*","priority":9,"definition":{"alternate-exchange":"rest"}}`)
	}
	for name, c := range map[string]struct {
		keys string
		end  func(down *site)
	}{
		"another policy wins":       {"", displace},
		"it wins at a quorum queue": {`,"queue-type":"quorum"`, displace},
		"the upstream is deleted":   {"", func(down *site) { down.change("DELETE", "parameters/federation-upstream/VHOST/source", "") }},
	} {
		t.Run(name, func(t *testing.T) {
			up, down := twoSites(t)
			line, deliveries := up.proxy(), down.read("#")
			down.federate("news", up.uriAt(line.Address()), c.keys)
			up.awaitKeys("#")
			line.Break()
			down.awaitLink(apitypes.LinkTerminated, "")
			up.tell("first second")
			c.end(down)
			wait.For(t, "the link to end", func() bool { return len(down.links()) == 0 })
			line.Heal()
			up.awaitKeys() // The queue collects no more messages.
			if len(up.helpers("queues")) != 1 {
				t.Fatal(bt.BrokenPromise + "the clean-up has deleted a queue with messages; want it kept")
			}

			bt.Try(t, down.broker, bt.Guest, "DELETE", "policies/"+down.vhost+"/other", "")
			down.federate("news", up.uriAt(line.Address()), c.keys)
			expectWords(t, deliveries, "first second")
		})
	}
}
