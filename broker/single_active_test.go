package broker

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

var singleActive = amqp091.Table{"x-single-active-consumer": true}

// numbered publishes messages first…last-1 to a queue.
func (c deadLetterClient) numbered(queue string, first, last int) {
	c.t.Helper()
	var messages []amqp091.Publishing
	for i := first; i < last; i++ {
		messages = append(messages, amqp091.Publishing{Body: fmt.Append(nil, i)})
	}
	c.confirmed(queue, messages...)
}

// takes expects messages first…last-1 in order, acks them, and returns the last.
func takes(t *testing.T, deliveries <-chan amqp091.Delivery, first, last int) (d amqp091.Delivery) {
	t.Helper()
	for i := first; i < last; i++ {
		if d = next(t, deliveries); string(d.Body) != fmt.Sprint(i) {
			t.Fatalf("got %s, want %d", marked(d), i)
		}
		must(t, d.Ack(false))
	}
	return d
}

func getsNoDelivery(t *testing.T, who string, deliveries <-chan amqp091.Delivery) {
	t.Helper()
	select {
	case d, open := <-deliveries:
		if open {
			t.Fatalf("%s got %s, want no delivery", who, marked(d))
		}
	default:
	}
}

func TestBehaviourSingleActiveConsumer(t *testing.T) {
	b := deadLetterBroker(t, t.TempDir())
	for name, durable := range map[string]bool{"on disk": true, "in memory": false} {
		t.Run(name, func(t *testing.T) {
			c := deadLetterChannel(t, b)
			_, err := c.QueueDeclare(name, durable, false, false, false, singleActive)
			must(t, err)
			connection := dial(t, b.AMQPAddr().String())
			second := openChannel(t, connection)
			first, err := c.Consume(name, "first", false, false, false, false, nil)
			must(t, err)
			must(t, second.Qos(2, 0, false))
			next2, err := second.Consume(name, "second", false, false, false, false, amqp091.Table{"x-priority": int32(9)})
			must(t, err)
			third := deadLetterChannel(t, b).consume(name)
			c.numbered(name, 0, 10)
			takes(t, first, 0, 10)

			// A cancelled consumer keeps its unacked messages, and the next consumer takes over.
			must(t, c.Cancel("first", false))
			c.numbered(name, 10, 16)
			takes(t, next2, 10, 13)

			// Its connection dies with messages unacked: they come first, in order.
			next(t, next2)
			must(t, connection.Close())
			takes(t, third, 13, 16)
			getsNoDelivery(t, "the first", first)

			// A consumer that comes back goes to the end of the line.
			again := c.consume(name)
			c.numbered(name, 16, 20)
			takes(t, third, 16, 20)
			getsNoDelivery(t, "the consumer that came back", again)

			// The queue refuses an exclusive consumer.
			consumer := deadLetterChannel(t, b)
			_, err = consumer.Consume(name, "", false, true, false, false, nil)
			var refused *amqp091.Error
			if !errors.As(err, &refused) || refused.Code != 403 {
				t.Errorf("an exclusive consumer got %v, want 403", err)
			}
		})
	}
}

// The active consumer stays active when the leader is lost, whichever consumer reattaches first.
// The next in line takes over when the active one leaves.
func TestASingleActiveConsumerOutlivesALeader(t *testing.T) {
	cluster := startCluster(t, 3)
	leader := cluster.leader(firstGroup)
	others := cluster.others(leader)
	c := deadLetterChannel(t, cluster.brokers[others[0]])
	c.declare("q", singleActive)
	type client struct {
		deadLetterClient
		deliveries <-chan amqp091.Delivery
	}
	// Alternate between the brokers, so that consumer order differs from broker order.
	var clients []client
	for i := range 6 {
		on := deadLetterChannel(t, cluster.brokers[others[1-i%2]])
		must(t, on.Qos(5, 0, false))
		clients = append(clients, client{on, on.consume("q")})
	}
	c.numbered("q", 0, 20)
	takes(t, clients[0].deliveries, 0, 10)
	cluster.cut(leader)
	cluster.leader(firstGroup, leader)
	takes(t, clients[0].deliveries, 10, 20)
	c.numbered("q", 20, 25)
	takes(t, clients[0].deliveries, 20, 25)
	for i := range 3 {
		must(t, clients[i].Close())
		c.numbered("q", 25+5*i, 30+5*i)
		takes(t, clients[i+1].deliveries, 25+5*i, 30+5*i)
		for j := i + 2; j < 6; j++ {
			getsNoDelivery(t, fmt.Sprint("consumer ", j), clients[j].deliveries)
		}
	}
}

// The active consumer's broker is lost. The next consumer first gets the unacked messages.
func TestASingleActiveConsumersBrokerIsLost(t *testing.T) {
	cluster := startCluster(t, 3)
	leader := cluster.leader(firstGroup)
	others := cluster.others(leader)
	c := deadLetterChannel(t, cluster.brokers[leader])
	c.declare("q", singleActive)
	connection := dial(t, cluster.address(others[0]))
	lost := deadLetterClient{openChannel(t, connection), t}
	must(t, lost.Qos(10, 0, false))
	first := lost.consume("q")
	second := deadLetterChannel(t, cluster.brokers[others[1]]).consume("q")
	c.numbered("q", 0, 30)
	takes(t, first, 0, 5)
	next(t, first)
	cluster.cut(others[0])
	d := next(t, second)
	begins, err := strconv.Atoi(string(d.Body)) // The last acks may have been lost with the broker.
	if err != nil || begins > 5 || !d.Redelivered {
		t.Fatalf("the second consumer begins with %s, want a redelivered message up to 5", marked(d))
	}
	must(t, d.Ack(false))
	takes(t, second, begins+1, 30)
	_ = connection.CloseDeadline(time.Now()) // Its broker can't detach the consumer.
}
