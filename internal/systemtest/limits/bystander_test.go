package limits

import (
	"context"
	"fmt"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
)

// bystander is a well-behaved client. In a loop it publishes a message, waits for the confirm, and
// consumes the message. It never reconnects.
type bystander struct {
	queue string
	stop  context.CancelFunc
	done  sync.WaitGroup
	mu    struct {
		sync.Mutex
		err       error
		passed    int
		last      time.Time
		longest   time.Duration // the longest gap between two messages
		publisher *amqp091.Connection
	}
}

// pace is the time between two of a bystander's messages.
const pace = 5 * time.Millisecond

func standBy(ctx context.Context, b *broker, name string) (*bystander, error) {
	return standByQueue(ctx, b, name, true)
}

// standByQueue starts a bystander. Its queue is either durable, or exclusive and in memory.
func standByQueue(ctx context.Context, b *broker, name string, durable bool) (*bystander, error) {
	publishing, publisher, err := b.channel()
	if err != nil {
		return nil, err
	}
	consuming, consumer, err := b.channel()
	if err != nil {
		return nil, err
	}
	queue, err := consumer.QueueDeclare(name, durable, false, !durable, false, nil)
	if err != nil {
		return nil, err
	}
	deliveries, err := consumer.Consume(queue.Name, "", false, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	if err := publisher.Confirm(false); err != nil {
		return nil, err
	}
	s := &bystander{queue: name}
	ctx, s.stop = context.WithCancel(ctx)
	s.mu.last = time.Now()
	s.done.Go(func() {
		defer publishing.Close()
		defer consuming.Close()
		for ctx.Err() == nil {
			if err := s.pass(ctx, publisher, deliveries); err != nil && ctx.Err() == nil {
				s.mu.Lock()
				s.mu.err = err
				s.mu.Unlock()
				return
			}
			_ = base.Sleep(ctx, pace)
		}
	})
	return s, nil
}

// pass publishes and consumes one message.
func (s *bystander) pass(ctx context.Context, publisher *amqp091.Channel, deliveries <-chan amqp091.Delivery) error {
	confirm, err := publisher.PublishWithDeferredConfirmWithContext(ctx, "", s.queue, false, false, amqp091.Publishing{Body: make([]byte, 1024)})
	if err != nil {
		return fmt.Errorf("the bystander can't publish: %w", err)
	}
	if err := confirmed(ctx, confirm); err != nil {
		return fmt.Errorf("the bystander's publish is not confirmed: %w", err)
	}
	select {
	case d, open := <-deliveries:
		if !open {
			return fmt.Errorf("the bystander's consumer has ended")
		}
		if err := d.Ack(false); err != nil {
			return fmt.Errorf("the bystander can't ack: %w", err)
		}
	case <-ctx.Done():
		return ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.passed++
	s.mu.longest = max(s.mu.longest, time.Since(s.mu.last))
	s.mu.last = time.Now()
	return nil
}

// since returns the number of messages and the longest gap between them, counted from the previous
// call of this method.
func (s *bystander) since() (passed int, longest time.Duration, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	passed, longest, err = s.mu.passed, max(s.mu.longest, time.Since(s.mu.last)), s.mu.err
	s.mu.passed, s.mu.longest = 0, 0
	return passed, longest, err
}

func (s *bystander) end() {
	s.stop()
	s.done.Wait()
}
