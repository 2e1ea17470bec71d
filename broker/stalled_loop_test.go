package broker_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// stallLoop stops one group's loop at one broker, until the test calls resume or ends.
func stallLoop(t *testing.T, loop *raftgroup.Loop) (resume func()) {
	stalled, resumed := make(chan struct{}), make(chan struct{})
	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)
	loop.Call(func() {
		close(stalled)
		<-resumed
	})
	<-stalled
	return resume
}

// After PUBREL the client forgets the message. If the ack were lost then, the client would get the message twice.
func TestPubRelWaitsUntilTheQueueHasStoredItsAck(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) {
		c.MQTT = "127.0.0.1:0"
		c.Groups = 1
	})
	bt.AwaitFormed(t, b)
	dial := func() *mqtttest.Client { return mqtttest.Dial(t, b.Addr("mqtt").String(), 5) }
	subscriber := dial().Connect("session-expiry=3600 client=s").Subscribe("t:2")
	dial().Connect("clean=1").Publish("qos=2 topic=t payload=once")
	id := subscriber.Expect("PUBLISH payload=once").Get("id")

	resume := stallLoop(t, b.Groups().Get(bt.FirstGroup).Loop())
	subscriber.Send("PUBREC id=" + id)
	wait.For(t, "the ack to be submitted", func() bool {
		pending, _ := b.Gateways().Get(bt.FirstGroup).Pending()
		return pending > 0
	})
	subscriber.ExpectSilence()
	resume()
	subscriber.Expect("PUBREL id=" + id)
}

func TestAStalledQueueHoldsUpOnlyTheAnswersToRetainedMessages(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.MQTT, c.Groups = "127.0.0.1:0", 2 })
	bt.AwaitFormed(t, b)
	a := bt.NewClient(t, b)
	a.Declare("stalled", nil)
	a.Declare("short", amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	a.Bind("stalled", "far", "amq.topic")
	a.Bind("short", "t.*", "amq.topic")
	stalled, working := bt.GroupOf(t, b, "stalled"), bt.GroupOf(t, b, "short")
	if stalled == working {
		t.Fatal("the queues share a group, want one for each")
	}
	c := mqtttest.Dial(t, b.Addr("mqtt").String(), 5).Connect("clean=1 receive-maximum=1").Subscribe("t/#:1")
	publish := func(id int, topic, payload string) { // Each has its own turn, and its delivery needs the client's last PUBACK.
		c.Send(fmt.Sprintf("PUBLISH qos=1 retain=1 id=%d topic=%s payload=%s", id, topic, payload))
		c.Receive("payload=" + payload)
		c.Sync()
	}

	resume := stallLoop(t, b.Groups().Get(stalled).Loop())
	c.Send("PUBLISH qos=1 retain=1 id=1 topic=far payload=waits")
	publish(2, "t/a", "stored")
	publish(3, "t/a", "refused")
	publish(4, "t/a", "refused")
	publish(5, "t/b", "repeated")
	wait.For(t, "the refusals", func() bool {
		pending, _ := b.Gateways().Get(working).Pending()
		return pending == 0
	})
	a.ExpectQueue("short", "stored")
	publish(6, "t/b", "repeated")
	resume()
	for i, reason := range strings.Fields("0x0 0x0 0x97 0x97 0x97 0x0") {
		c.Expect(fmt.Sprintf("PUBACK id=%d reason=%s", i+1, reason))
	}
	c.Subscribe("t/a:0").Receive("retain=1 payload=stored")
	c.Subscribe("t/b:0").Receive("retain=1 payload=repeated")
}

// The clients of such a broker still publish to the former group. After a switch, their later messages could overtake those.
func TestAQueueStaysWhileABrokerHasNotLearnedOfItsHold(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(c *broker.Config) { c.Groups = 2 })
	for _, b := range c.Brokers {
		bt.AwaitFormed(t, b)
	}
	leader := c.PreferredLeader(entry.Topology)
	bt.NewClient(t, c.Brokers[leader]).Declare("q", nil)
	mover := c.Brokers[leader].Metadata()
	q := mover.Queue("/", "q")
	other := 3 - q.Group

	resume := stallLoop(t, c.Brokers[c.Others(leader)[0]].Metadata().Loop())
	moved, err := mover.Relocator.RelocateQueues(t.Context(), []entry.QueueID{q.ID}, other)
	if len(moved) > 0 || err == nil {
		t.Fatalf(bt.BrokenPromise+"the queue has switched groups before all brokers have flushed (error: %v)", err)
	}
	testsupport.ExpectText(t, "the reason", err.Error(), "(waiting for "+c.Others(leader)[0]+")")
	resume()
	c.moveQueue(leader, "q", other)
}

// Regression: a late broker confirmed a message that the newly bound queue missed.
func TestALateBrokerSeesANewBindingWhileAFounderIsAbsent(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := newCluster(t, 5, func(c *broker.Config) { c.Founders = "majority" })
	c.Start("b1", "b2", "b3", "b4")
	leader := c.PreferredLeader(entry.Topology)
	late := c.Others(leader, "b5")[0]
	binder := bt.NewClient(t, c.Brokers[leader])
	binder.Declare("older", nil) // A publish for a durable queue also waits while its broker is out of touch.
	binder.Bind("older", "", "amq.fanout")
	binder.Declare("new", nil)
	bt.Must(t, c.Brokers[late].Metadata().CatchUp(t.Context()))
	publisher := bt.OpenChannel(t, bt.Dial(t, c.Address(late)))
	bt.Must(t, publisher.Confirm(false))

	resume := stallLoop(t, c.Brokers[late].Metadata().Loop())
	binder.Bind("new", "", "amq.fanout")
	confirm, err := publisher.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp091.Publishing{Body: []byte("late")})
	bt.Must(t, err)
	select {
	case <-confirm.Done():
		t.Fatal(bt.BrokenPromise + "the late broker has answered, want it to wait for the binding")
	case <-time.After(200 * time.Millisecond):
	}
	resume()
	if !confirm.Wait() {
		t.Fatal("the publish got a nack, want an ack")
	}
	binder.ExpectQueue("new", "late")
	if level := c.Brokers[late].Metadata().FormatLevel(); level != topology.LowestLevel {
		t.Errorf("the format level is %d, want %d", level, topology.LowestLevel)
	}
}

// A session that didn't know the packet's id would send the message again with another one, after a crash.
func TestAMessageOfQoS2WaitsUntilItsSessionHasSavedIt(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t, func(c *broker.Config) { c.MQTT = "127.0.0.1:0" })
	bt.AwaitFormed(t, b)
	dial := func() *mqtttest.Client { return mqtttest.Dial(t, b.Addr("mqtt").String(), 5) }
	subscriber := dial().Connect("session-expiry=3600 client=s").Subscribe("t:2")
	publisher := dial().Connect("clean=1")

	resume := stallLoop(t, b.Metadata().Loop())
	publisher.Publish("qos=2 topic=t payload=once")
	subscriber.ExpectSilence()
	resume()
	subscriber.Expect("PUBLISH payload=once")
}
