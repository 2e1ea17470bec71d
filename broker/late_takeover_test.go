package broker_test

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// In these tests, an MQTT session is taken over while the former connection's broker applies no topology.

const persistentSession = "session-expiry=3600 client=s"

// startLateBroker starts a cluster, and returns the topology's leader and a broker that leads nothing.
func startLateBroker(t *testing.T) (leader, late *broker.Broker) {
	c := startCluster(t, 3, func(c *broker.Config) { c.MQTT, c.Groups = "127.0.0.1:0", 1 })
	for _, b := range c.Brokers {
		bt.AwaitFormed(t, b)
	}
	name := c.PreferredLeader(entry.Topology)
	return c.Brokers[name], c.Brokers[c.Others(name, c.PreferredLeader(bt.FirstGroup))[0]]
}

func dialMQTT(t *testing.T, b *broker.Broker) *mqtttest.Client {
	return mqtttest.Dial(t, b.Addr("mqtt").String(), 5)
}

// The queue's leader cancels the former connection's consumer before that broker learns of the takeover.
func TestALateBrokerTellsItsClientThatItIsTakenOver(t *testing.T) {
	t.Parallel()
	leader, late := startLateBroker(t)
	former := dialMQTT(t, late).Connect(persistentSession).Subscribe("t:1")

	resume := stallLoop(t, late.Metadata().Loop())
	dialMQTT(t, leader).Connect("clean=1 client=s") // A clean start deletes the session's queue.
	former.ExpectSilence()
	resume()
	former.ExpectClosed("0x8e")
}

func TestAReplacedConnectionAtALateBrokerUnbindsNothing(t *testing.T) {
	t.Parallel()
	leader, late := startLateBroker(t)
	former := dialMQTT(t, late).Connect(persistentSession).Subscribe("news:1", "end:1")
	holder := func() (id uint64) {
		leader.Metadata().View(func(s *topology.State) { id = s.MQTT().Of("/").Session("s").ID })
		return id
	}
	applied := func() (index uint64) {
		leader.Metadata().View(func(s *topology.State) { index = s.Applied() })
		return index
	}
	formerHolder := holder()

	resume := stallLoop(t, late.Metadata().Loop())
	next := dialMQTT(t, leader)
	next.Send("CONNECT " + persistentSession)
	wait.For(t, "the takeover", func() bool { return holder() != formerHolder })
	takenOverAt := applied()
	former.Send("UNSUBSCRIBE id=1 filter=news")
	wait.For(t, "the entry of the unbind", func() bool { return applied() > takenOverAt })
	resume()

	next.Expect("CONNACK reason=0x0 present=1")
	publisher := dialMQTT(t, leader).Connect("clean=1")
	publisher.Publish("qos=1 topic=news payload=news")
	publisher.Publish("qos=1 topic=end payload=end")
	if got := next.Expect("PUBLISH").Get("payload"); got != "news" {
		t.Errorf(bt.BrokenPromise+"a replaced connection has ended its successor's subscription: got %q, want news", got)
	}
}
