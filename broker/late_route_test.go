package broker_test

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A publish that names its queue usually needs no refresh. These publishes take other paths than a small, plain one.
func TestALateBrokerConfirmsNoLargeOrCopiedMessageThatMissesAQueue(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3, func(c *broker.Config) { c.Groups, c.FrameMax = 1, 8192 })
	leader := c.PreferredLeader(entry.Topology)
	late := c.Others(leader)[0]
	other := bt.NewClient(t, c.Brokers[leader])
	other.Declare("kept", nil)
	other.Declare("replaced", nil)
	bt.Must(t, c.Brokers[late].Metadata().CatchUp(t.Context()))
	publishes := []struct {
		what, key string
		message   amqp091.Publishing
		channel   *amqp091.Channel
		confirm   *amqp091.DeferredConfirmation
	}{
		{what: "a message with CC", key: "kept", message: amqp091.Publishing{Headers: amqp091.Table{"CC": []any{"replaced"}}}},
		{what: "a message in several frames", key: "replaced", message: amqp091.Publishing{Body: make([]byte, 20<<10)}},
		{what: "a large message", key: "replaced", message: amqp091.Publishing{Body: make([]byte, 200<<10)}},
	}
	for i := range publishes {
		publishes[i].channel = bt.OpenChannel(t, bt.Dial(t, c.Address(late)))
		bt.Must(t, publishes[i].channel.Confirm(false))
	}

	resume := stallLoop(t, c.Brokers[late].Metadata().Loop())
	bt.ValueOf[int](t)(other.QueueDelete("replaced", false, false, false))
	other.Declare("replaced", nil)
	for i := range publishes {
		p := &publishes[i]
		p.message.Type = p.what
		p.confirm = bt.ValueOf[*amqp091.DeferredConfirmation](t)(p.channel.PublishWithDeferredConfirm("", p.key, false, false, p.message))
		select {
		case <-p.confirm.Done():
		case <-time.After(200 * time.Millisecond): // A right answer needs the topology, so it may wait.
		}
	}
	resume()
	missing := map[string]bool{}
	for _, p := range publishes {
		if p.confirm.Wait() {
			missing[p.what] = true
		}
	}
	for range other.Messages("replaced") {
		delete(missing, awaitGet(other, "replaced", true).Type)
	}
	for what := range missing {
		t.Errorf(bt.BrokenPromise+"%s is confirmed, but the new queue lacks it", what)
	}
}
