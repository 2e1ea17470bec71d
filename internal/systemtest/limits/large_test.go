package limits

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// large lists workloads of the size of real deployments. The broker must not refuse any request in them.
var large = []struct {
	name string
	make func(ctx context.Context, b *broker, closing *closers) error
}{
	{"10,000 connections with a channel each", manyConnections},
	{"2,047 channels on a connection", manyChannels},
	{"100,000 queues with a binding each", manyQueues},
	{"20,000 consumers on a connection", manyConsumers},
}

// closers holds connections that stay open until the end of a case.
type closers struct {
	mu   sync.Mutex
	list []*amqp091.Connection
}

func (c *closers) add(connection *amqp091.Connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = append(c.list, connection)
}

func TestLarge(t *testing.T) {
	needsFullSize(t)
	binary := systemtest.Binary(t)
	for _, c := range large {
		t.Run(c.name, func(t *testing.T) {
			b := start(t, binary, 8<<30)
			s, err := standBy(t.Context(), b, "bystander")
			if err != nil {
				t.Fatal(err)
			}
			defer s.end()
			var closing closers
			began := time.Now()
			err = c.make(t.Context(), b, &closing)
			took := time.Since(began)
			passed, longest, failed := s.since()
			if err = errors.Join(err, failed); err != nil || passed == 0 || longest > maxGap {
				t.Errorf("the bystander (an unrelated client) passed %d messages, with a longest gap of %v and error %v; want steady progress", passed, longest, err)
			}
			t.Logf("set up in %v; the bystander passed %d messages, with a gap of at most %v; the broker uses %d MiB",
				took.Round(time.Millisecond), passed, longest.Round(time.Millisecond), resident(b.PID(), "VmRSS:")>>20)
			began = time.Now()
			_ = inParallel(len(closing.list), func(i int) error { return closing.list[i].Close() })
			passed, longest, failed = s.since()
			if failed != nil || longest > maxGap {
				t.Errorf("while the connections closed, the bystander passed %d messages, with a longest gap of %v and error %v; want steady progress", passed, longest, failed)
			}
			t.Logf("closed the connections in %v; the bystander's gap was at most %v", time.Since(began).Round(time.Millisecond), longest.Round(time.Millisecond))
		})
	}
}

// each calls the callback n times. It spreads the calls over the given number of connections, with
// the given number of channels on each connection.
func each(b *broker, closing *closers, n, connections, channels int, do func(ch *amqp091.Channel, i int) error) error {
	return inParallel(connections, func(c int) error {
		connection, err := b.dial()
		if err != nil {
			return err
		}
		closing.add(connection)
		return inParallel(channels, func(k int) error {
			channel, err := connection.Channel()
			for i := c*channels + k; i < n && err == nil; i += connections * channels {
				err = do(channel, i)
			}
			return err
		})
	})
}

func manyConnections(_ context.Context, b *broker, closing *closers) error {
	return inParallel(50, func(int) error {
		for range 200 {
			connection, channel, err := b.channel()
			if err != nil {
				return err
			}
			closing.add(connection)
			if _, err := channel.QueueDeclarePassive("bystander", true, false, false, false, nil); err != nil {
				return err
			}
		}
		return nil
	})
}

func manyChannels(_ context.Context, b *broker, closing *closers) error {
	return each(b, closing, 2047, 1, 2047, func(ch *amqp091.Channel, _ int) error {
		_, err := ch.QueueDeclarePassive("bystander", true, false, false, false, nil)
		return err
	})
}

// manyQueues declares many queues and passes a message through the last one.
func manyQueues(ctx context.Context, b *broker, closing *closers) error {
	const queues = 100_000
	err := each(b, closing, queues, 10, 50, func(ch *amqp091.Channel, i int) error {
		name := fmt.Sprint("q", i)
		if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
			return err
		}
		return ch.QueueBind(name, name, "amq.direct", false, nil)
	})
	if err != nil {
		return err
	}
	return through(ctx, b, closing, fmt.Sprint("q", queues-1))
}

// through publishes to a queue through the queue's binding, and gets the message back.
func through(ctx context.Context, b *broker, closing *closers, queue string) error {
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	closing.add(connection)
	if err := channel.Confirm(false); err != nil {
		return err
	}
	confirm, err := channel.PublishWithDeferredConfirmWithContext(ctx, "amq.direct", queue, true, false, amqp091.Publishing{Body: []byte("here")})
	if err != nil {
		return err
	}
	if err := confirmed(ctx, confirm); err != nil {
		return fmt.Errorf("not confirmed: %w", err)
	}
	if d, ok, err := channel.Get(queue, true); err != nil || !ok || string(d.Body) != "here" {
		return fmt.Errorf(systemtest.BrokenPromise+"got %q from %s, want the published message: %w", d.Body, queue, err)
	}
	return nil
}

// manyConsumers starts many consumers and checks that a message reaches one of them.
func manyConsumers(ctx context.Context, b *broker, closing *closers) error {
	if err := declareQueues(b, "consumed", 20, 20, false); err != nil {
		return err
	}
	var mu sync.Mutex
	var last <-chan amqp091.Delivery
	err := each(b, closing, 20_000, 1, 20, func(ch *amqp091.Channel, i int) error {
		deliveries, err := ch.Consume(fmt.Sprint("consumed", i%20), "", true, false, false, false, nil)
		if i == 19 {
			mu.Lock()
			last = deliveries
			mu.Unlock()
		}
		return err
	})
	if err != nil {
		return err
	}
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	closing.add(connection)
	for range 1000 { // Each of the queue's consumers gets one message.
		if err := channel.PublishWithContext(ctx, "", "consumed19", false, false, amqp091.Publishing{}); err != nil {
			return err
		}
	}
	select {
	case <-last:
		return nil
	case <-time.After(30 * time.Second):
		return errors.New("a consumer received no message within 30 s")
	}
}
