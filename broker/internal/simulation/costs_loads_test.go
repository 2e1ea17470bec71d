package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// countedLoad publishes bursts of messages to a fanout exchange, each at a random broker, and waits for their confirms.
// The exchange reaches as many queues as there are groups, and each queue has a consumer at each broker.
type countedLoad struct {
	brokers, groups int
	bursts          int
	messages, size  int           // of a burst, which must fit into a socket's window
	gap             time.Duration // from the start of one burst to that of the next
	prefetch        int
	isApart         bool // each queue is in another group; otherwise they have the default placement
}

// count returns the costs of one burst with its gap.
func (l countedLoad) count(t *testing.T) (c costs) {
	p := plan{
		founders: l.brokers, groups: l.groups, publishTimeout: 30 * time.Second, syncTime: 300 * time.Microsecond,
		placesByLoad: !l.isApart, configure: func(c *broker.Config) { c.Machine.Scale = broker.Scale{} },
	}
	playScene(t, 1, p, func(r *run) {
		r.playPhases(r.prepare, func() error {
			r.World.EndStalls()
			publishers, err := l.connect(r)
			if err != nil {
				return err
			}
			// Meanwhile the brokers get their admissions, choose their lazy mirrors, and grow their buffers.
			if err := l.publish(r, publishers, l.bursts/2); err != nil {
				return err
			}
			c, err = r.meter(l.bursts, func() error { return l.publish(r, publishers, l.bursts) })
			return err
		})
	})
	return c
}

// connect starts the consumers, and returns a publisher at each broker.
func (l countedLoad) connect(r *run) (publishers []*amqp091.Channel, err error) {
	for _, h := range r.hosts {
		channel, err := r.openChannelAt(h)
		if err != nil {
			return nil, err
		}
		if err := channel.Confirm(false); err != nil {
			return nil, err
		}
		publishers = append(publishers, channel)
	}
	if l.isApart {
		return publishers, r.subscribeInEachGroup(publishers[0], l.prefetch)
	}
	for i := range l.groups {
		name := fmt.Sprint("counted-", i)
		err = errors.Join(err, r.Declare(name, nil), r.subscribe(publishers[0], name, l.prefetch))
	}
	return publishers, err
}

func (l countedLoad) publish(r *run, publishers []*amqp091.Channel, bursts int) error {
	random := rand.New(rand.NewPCG(1, 1)) // Every play makes the same choices.
	message := amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: make([]byte, l.size)}
	for range bursts {
		due := r.World.Now() + l.gap
		publisher := oneOf(random, publishers...)
		var confirms []*amqp091.DeferredConfirmation
		for range l.messages {
			confirm, err := publisher.PublishWithDeferredConfirm("amq.fanout", "", false, false, message)
			if err != nil {
				return err
			}
			confirms = append(confirms, confirm)
		}
		for _, confirm := range confirms {
			if !confirm.Wait() {
				return errors.New("a message is nacked")
			}
		}
		r.wait(max(due-r.World.Now(), 0))
	}
	return nil
}

// openChannelAt opens a connection, which ends with the run.
func (r *run) openChannelAt(h *host) (*amqp091.Channel, error) {
	socket, err := r.DialAt(h.Broker, stage.AMQP)
	if err != nil {
		return nil, err
	}
	connection, err := openLibrary(socket.Conn)
	if err != nil {
		return nil, err
	}
	return connection.Channel()
}

// subscribeInEachGroup subscribes one queue of each group.
func (r *run) subscribeInEachGroup(channel *amqp091.Channel, prefetch int) error {
	used := make(map[int]bool)
	for i := 0; len(used) < r.plan.groups; i++ {
		name := fmt.Sprint("counted-", i)
		var queue struct{ Group int }
		if err := errors.Join(r.Declare(name, nil), r.API(http.MethodGet, "queues/%2F/"+name, nil, &queue)); err != nil {
			return err
		}
		if used[queue.Group] {
			continue
		}
		used[queue.Group] = true
		if err := r.subscribe(channel, name, prefetch); err != nil {
			return err
		}
	}
	return nil
}

// subscribe binds a queue to amq.fanout, and gives it a consumer at each broker.
func (r *run) subscribe(channel *amqp091.Channel, queue string, prefetch int) error {
	err := channel.QueueBind(queue, "", "amq.fanout", false, nil)
	for _, h := range r.hosts {
		err = errors.Join(err, r.ackAll(h, queue, prefetch))
	}
	return err
}

func (r *run) ackAll(at *host, queue string, prefetch int) error {
	channel, err := r.openChannelAt(at)
	if err != nil {
		return err
	}
	if err := channel.Qos(prefetch, 0, false); err != nil {
		return err
	}
	deliveries, err := channel.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	go func() {
		for d := range deliveries {
			_ = d.Ack(false) // It fails only at the end of the run.
		}
	}()
	return nil
}
