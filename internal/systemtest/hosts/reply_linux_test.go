package hosts

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// A reply queue exists only on the broker that its owner is connected to. So when the link between the
// owner's broker and the responder's broker is cut, no other broker can take the queue over.
func TestRepliesArriveAlthoughTheLinkToTheirQueueIsCut(t *testing.T) {
	b := start(t, 3)
	b.must(base.Sleep(t.Context(), meets))
	owner, err := b.cluster.Brokers[2].Dial(amqp091.Config{})
	b.must(err)
	defer owner.Close()
	replies, queue, err := replyQueue(owner)
	b.must(err)
	answerer, err := b.cluster.Brokers[1].Dial(amqp091.Config{})
	b.must(err)
	defer answerer.Close()
	channel, err := answerer.Channel()
	b.must(err)
	b.must(channel.Confirm(false))

	answer := func(n int) error {
		began := time.Now()
		confirmed, err := channel.PublishWithDeferredConfirmWithContext(t.Context(), "", queue, true, false, amqp091.Publishing{Body: fmt.Append(nil, n)})
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*stands)
		defer cancel()
		for got := ""; got != fmt.Sprint(n); {
			select {
			case reply := <-replies:
				got = string(reply.Body)
			case <-ctx.Done():
				return fmt.Errorf(systemtest.BrokenPromise+"reply %d did not arrive", n)
			}
		}
		if ok, err := confirmed.WaitContext(ctx); err != nil {
			return fmt.Errorf("reply %d is not confirmed: %w", n, err)
		} else if !ok {
			return fmt.Errorf("reply %d was nacked", n)
		}
		if took := time.Since(began); took > cutStall {
			return fmt.Errorf("reply %d took %v, want at most %v", n, took, cutStall)
		}
		return nil
	}
	b.must(answer(0))
	b.cluster.LinksFail()
	b.must(b.network.Cut(1, 2))
	for n := 1; n <= 50; n++ {
		b.must(errors.Join(answer(n), base.Sleep(t.Context(), 100*time.Millisecond)))
	}
	b.must(b.network.Heal(1, 2))
	for n := 51; n <= 80; n++ {
		b.must(errors.Join(answer(n), base.Sleep(t.Context(), 100*time.Millisecond)))
	}
	b.cluster.LinksHeal()
	b.judge()
}

func replyQueue(owner *amqp091.Connection) (<-chan amqp091.Delivery, string, error) {
	channel, err := owner.Channel()
	if err != nil {
		return nil, "", err
	}
	queue, err := channel.QueueDeclare("", false, true, true, false, nil)
	if err != nil {
		return nil, "", err
	}
	replies, err := channel.Consume(queue.Name, "", true, true, false, false, nil)
	return replies, queue.Name, err
}
