package clusters

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// Each broker has a turn. Its client declares on one channel and publishes on another. Then the queue is
// deleted through the next broker, and the client's next declaration must bring it back.
func TestARedeclarationCountsItsConnectionsPublishesAndRestoresADeletedQueue(t *testing.T) {
	t.Parallel()
	const messages = 10
	c := bt.StartCluster(t, 3)
	for i, name := range c.Names {
		conn := bt.Dial(t, c.Brokers[name].AMQPAddr().String())
		declaring, publishing := bt.OpenChannel(t, conn), bt.OpenChannel(t, conn)
		other := bt.NewClient(t, c.Brokers[c.Names[(i+1)%3]])
		for _, kind := range []string{"classic", "classic", "quorum", "quorum"} {
			queue := name + "-" + kind
			expect := func(want int) {
				q, err := declaring.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-type": kind})
				if err != nil || q.Messages != want {
					t.Fatalf("%s: the declaration counts %d messages (error %v), want %d", queue, q.Messages, err, want)
				}
			}
			expect(0)
			for n := range messages {
				testsupport.Must(t, publishing.Publish("", queue, false, false, amqp091.Publishing{}))
				expect(n + 1)
			}
			_, err := other.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-type": kind})
			testsupport.Must(t, err)
			if n, err := other.QueueDelete(queue, false, false, false); err != nil || n != messages {
				t.Fatalf("%s: the deletion removed %d messages (error %v), want %d", queue, n, err, messages)
			}
		}
	}
}
