package stomp

import (
	"net"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// The messages are far more than the sockets' buffers hold, so the last one still waits in the outbox.
func TestMessagesThatWaitForAClientThatDoesNotReadSurviveIt(t *testing.T) {
	b := start(t)
	const messages = 100
	old, body := b.amqp(), strings.Repeat("x", 200_000)
	for _, mode := range []string{"auto", "client"} {
		old.Declare(mode, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
		for range messages {
			old.Send("", mode, amqp091.Publishing{Body: []byte(body)})
		}
		wait.For(t, "the messages", func() bool { return old.Messages(mode) == messages })
		c := b.login()
		bt.Must(t, c.Socket.(*net.TCPConn).SetReadBuffer(64<<10))
		c.Do("SUBSCRIBE id:s destination:/amq/queue/" + mode + " ack:" + mode)
		wait.For(t, "the deliveries to leave the queue", func() bool { return old.Messages(mode) == 0 })
		c.Socket.Close()
		wait.For(t, "the consumer to end", func() bool {
			return bt.ValueOf[amqp091.Queue](t)(old.QueueDeclarePassive(mode, true, false, false, false, nil)).Consumers == 0
		})
		if n := old.Messages(mode); n == 0 {
			t.Errorf(bt.BrokenPromise+"ack:%s: the queue is empty, want the messages that were never sent", mode)
		}
	}
}
