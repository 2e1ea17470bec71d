package management

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// A full queue dead-letters a delayed message at once. A message that is rejected has had its delay.
func TestARetriedDeadLetterIsNeverEarly(t *testing.T) {
	t.Parallel()
	b, _ := bt.StartBroker(t)
	bt.AwaitFormed(t, b)
	c, tomorrow := bt.NewClient(t, b), time.Now().Add(24*time.Hour).UnixMilli()
	c.Declare("dead", nil)
	c.Declare("q", amqp091.Table{
		"x-max-length": int32(3), "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	})
	c.PublishAll("", "q", amqp091.Publishing{Body: []byte("had-its-delay"), Headers: amqp091.Table{"x-delay": int32(-86_400_000)}})
	c.PublishAll("", "q", bt.Texts("a b")...)
	c.PublishAll("", "q", amqp091.Publishing{Headers: amqp091.Table{"x-delay": int32(86_400_000)}},
		amqp091.Publishing{Headers: amqp091.Table{"x-opt-delivery-time": tomorrow}})
	first, _, err := c.Get("q", false)
	bt.Must(t, err)
	bt.Must(t, first.Reject(false))
	wait.For(t, "the dead letters arrive", func() bool { return c.Messages("dead") == 3 })
	bt.ValueOf[int](t)(c.QueuePurge("q", false))
	wait.For(t, "the retry empties the dead-letter queue", func() bool {
		bt.Request(t, b, bt.Guest, "POST", "queues/%2f/dead/messages/retry", `{}`, 200)
		return c.Messages("dead") == 0
	})
	c.ExpectQueue("q", "had-its-delay")
	wait.For(t, "two messages wait for tomorrow", func() bool {
		q := bt.Queue(t, b, "q")
		return q.Delayed == 2 && q.NextDue > tomorrow-time.Hour.Milliseconds()
	})
}

func TestAReleasedMessageIsRetriedAtOnce(t *testing.T) {
	t.Parallel()
	b, c := bt.StartWithClient(t)
	bt.AwaitFormed(t, b)
	c.Declare("dead", nil)
	c.Declare("q", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	tomorrow := amqp091.Table{"x-opt-delivery-time": time.Now().Add(24 * time.Hour).UnixMilli()}
	c.PublishConfirmed("q", amqp091.Publishing{Body: []byte("released"), Headers: tomorrow})
	bt.Request(t, b, bt.Guest, "POST", "queues/%2f/q/delayed/release", `{"all":true}`, 200)
	d, _, err := c.Get("q", false)
	bt.Must(t, err)
	bt.Must(t, d.Reject(false))
	wait.For(t, "the dead letter arrives", func() bool { return c.Messages("dead") == 1 })
	bt.Request(t, b, bt.Guest, "POST", "queues/%2f/dead/messages/retry", `{}`, 200)
	c.ExpectQueue("q", "released")
}
