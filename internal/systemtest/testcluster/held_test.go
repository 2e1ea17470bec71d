package testcluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
)

// Regression test: a leader that had lost all its peers requeued the messages that the peers' clients
// held. The requeue entries were committed when the links came back, so clients of healthy brokers got
// their messages twice. The same bug deleted the in-memory queues of healthy brokers. By default, the
// clients would be sent away after 3 s.
func TestClientsKeepUnackedMessagesWhenAllLinksBreak(t *testing.T) {
	const queue, messages = "held", 10
	r := startBrokers(t, directory(t), 3, "--pause-minority=false")
	c := r.cluster
	publisher := r.session(c.Brokers[0])
	_, err := publisher.QueueDeclare(queue, true, false, false, false, nil)
	r.must(err)
	inMemory, err := publisher.QueueDeclare("", false, false, false, false, nil)
	r.must(err)
	elsewhere, err := r.session(c.Brokers[1]).Consume(inMemory.Name, "", true, false, false, false, nil)
	r.must(err)
	for range times(1, 5) {
		lead, err := c.Leader(r.ctx, queue)
		r.must(err)
		consumer := r.session(c.Mirrors(lead)[0])
		deliveries, err := consumer.Consume(queue, "", false, false, false, false, nil)
		r.must(err)
		next := func(want string) (d amqp091.Delivery) {
			t.Helper()
			select {
			case d = <-deliveries:
				if string(d.Body) != want || d.Redelivered {
					r.fail(fmt.Errorf(systemtest.BrokenPromise+"received %q (redelivered %v), want %q", d.Body, d.Redelivered, want))
				}
			case <-time.After(recoverTime):
				r.fail(fmt.Errorf(systemtest.BrokenPromise+"%q is not delivered", want))
			}
			return d
		}
		for i := range messages {
			r.publish(publisher, queue, fmt.Append(nil, i))
			next(fmt.Sprint(i))
		}
		for _, b := range c.Brokers {
			c.Cut(b, proxy.Broken, proxy.Broken)
		}
		r.wait(4 * time.Second)
		for _, b := range c.Brokers {
			c.Heal(b)
		}
		r.publish(publisher, queue, []byte("after"))
		r.must(next("after").Ack(true))
		r.drained(c.Brokers[0], queue)
		r.must(consumer.Close())
		r.publish(r.session(c.Brokers[2]), inMemory.Name, []byte("in memory"))
		select {
		case _, ok := <-elsewhere:
			if !ok {
				r.fail(errors.New("an in-memory queue of a healthy broker was deleted"))
			}
		case <-time.After(recoverTime):
			r.fail(errors.New("a message of the in-memory queue was not delivered"))
		}
	}
	if problems := c.Problems(); len(problems) > 0 {
		r.fail(errors.New(strings.Join(problems, "\n")))
	}
}
