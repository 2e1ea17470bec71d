package beside

import (
	"fmt"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The parts share one broker, because RabbitMQ takes many seconds to start.
func TestConsumersEndAsInRabbitMQ(t *testing.T) {
	a := start(t)
	t.Run("a classic queue adds no header", func(t *testing.T) { checkReturnsAddNoHeader(asked{t, a.url, a.amqp}) })
	t.Run("a durable auto-delete queue", func(t *testing.T) { checkDurableAutoDelete(asked{t, a.url, a.amqp}) })
	t.Run("its migration", func(t *testing.T) { checkAutoDeleteMigration(asked{t, a.url, a.amqp}, startMirrorMQ(t)) })
}

// channelForConsumers opens a channel on a connection of its own.
func (a asked) channelForConsumers() *amqp091.Channel {
	connection, err := amqp091.Dial(a.amqp)
	a.must(err)
	a.Cleanup(func() { connection.Close() })
	ch, err := connection.Channel()
	a.must(err)
	return ch
}

// Each consumer closes its channel after one message, while the broker is still sending the others.
func checkReturnsAddNoHeader(a asked) {
	const messages = 500
	ch := a.channelForConsumers()
	_, err := ch.QueueDeclare("plain", true, false, false, false, nil)
	a.must(err)
	for range messages {
		a.must(ch.Publish("", "plain", false, false, amqp091.Publishing{Body: make([]byte, 20_000)}))
	}
	for range 5 {
		wait.For(a, "all messages to be ready", func() bool {
			q, err := ch.QueueDeclarePassive("plain", true, false, false, false, nil)
			return err == nil && q.Messages == messages
		})
		leaving := a.channelForConsumers()
		deliveries, err := leaving.Consume("plain", "", false, false, false, false, nil)
		a.must(err)
		<-deliveries
		a.must(leaving.Close())
	}
	deliveries, err := ch.Consume("plain", "", true, false, false, false, nil)
	a.must(err)
	for i := range messages {
		if d := <-deliveries; len(d.Headers) > 0 || len(d.Body) == 0 {
			a.Fatalf("message %d has the headers %v and %d bytes, want a body and no header", i, d.Headers, len(d.Body))
		}
	}
}

func checkDurableAutoDelete(a asked) {
	ch := a.channelForConsumers()
	_, err := ch.QueueDeclare("passing", true, true, false, false, nil)
	a.must(err)
	a.publish("passing", "a")
	a.has("passing", "a") // The end of a channel that has only used basic.get deletes nothing.
	for _, tag := range []string{"first", "last"} {
		_, err = ch.Consume("passing", tag, false, false, false, false, nil)
		a.must(err)
	}
	a.must(ch.Cancel("first", false))
	_, err = ch.QueueDeclarePassive("passing", true, true, false, false, nil)
	a.must(err)
	a.must(ch.Close())
	a.become("GET", "queues/%2f/passing", "", 404, "")
}

// A bridge is no consumer, so its end leaves the old broker's queue alone.
func checkAutoDeleteMigration(old, here asked) {
	old.expect("PUT", "queues/%2f/waiting", `{"durable":true,"auto_delete":true}`, 201, "")
	old.publish("waiting", "a", "b", "c")
	here.expect("PUT", "migration", fmt.Sprintf(`{"uris":[%q],"api":%q}`, old.amqp, old.url), 200, "")
	here.become("POST", "migration/drain", "", 200, "")
	here.has("waiting", "a", "b", "c")
	here.expect("GET", "queues/%2f/waiting", "", 200, `"auto_delete":true`)
	here.become("GET", "migration", "", 200, `"step":"ready"`)
	here.expect("DELETE", "migration", "", 204, "")
	old.publish("waiting", "d")
	old.has("waiting", "d")
}
