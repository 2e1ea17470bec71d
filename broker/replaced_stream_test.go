package broker_test

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// Regression: the broker asked the leader for the deleted stream, and told its client that there was none. Clients then give up.
func TestALateBrokerFindsAReplacedStream(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(c *broker.Config) { c.Stream, c.Groups = "127.0.0.1:0", 1 })
	for _, b := range c.Brokers {
		bt.AwaitFormed(t, b)
	}
	leader := c.PreferredLeader(entry.Topology)
	late := c.Brokers[c.Others(leader, c.PreferredLeader(bt.FirstGroup))[0]]
	owner := streamtest.Open(t, c.Brokers[leader].Addr("stream").String(), "guest", "guest")
	client := streamtest.Open(t, late.Addr("stream").String(), "guest", "guest")
	client.Call(proto.OK, proto.Create, "s", streamtest.Words(""))

	resume := stallLoop(t, late.Metadata().Loop())
	owner.Call(proto.OK, proto.Delete, "s")
	owner.Call(proto.OK, proto.Create, "s", streamtest.Words(""))
	time.AfterFunc(200*time.Millisecond, resume) // A right answer needs the topology. A wrong one comes at once.
	client.Call(proto.OK, proto.QuerySequence, "producer", "s")
}
