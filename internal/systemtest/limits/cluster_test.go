package limits

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// In TestLargeTransactions, a client on each of three brokers commits 50 MiB at a time (6 MiB with
// -short), while other clients publish and consume.
func TestLargeTransactions(t *testing.T) {
	systemtest.Suite(t)
	brokers := startCluster(t, systemtest.Binary(t), 3, 1<<30, 0, "--memory-high-watermark", "410MiB")
	var bystanders []*bystander
	for i, b := range brokers {
		s, err := standBy(t.Context(), b, fmt.Sprint("bystander", i))
		if err != nil {
			t.Fatal(err)
		}
		defer s.end()
		bystanders = append(bystanders, s)
	}
	err := inParallel(len(brokers), func(i int) error {
		connection, channel, err := brokers[i].channel()
		if err != nil {
			return err
		}
		defer connection.Close()
		queue := fmt.Sprint("committed", i)
		if _, err := channel.QueueDeclare(queue, true, false, false, false, nil); err != nil {
			return err
		}
		if err := channel.Tx(); err != nil {
			return err
		}
		messages := size(50, 6) // Each message is 1 MiB.
		for range size(5, 1) {
			for range messages {
				if err := channel.PublishWithContext(t.Context(), "", queue, false, false, amqp091.Publishing{Body: make([]byte, 1<<20)}); err != nil {
					return err
				}
			}
			began := time.Now()
			if err := channel.TxCommit(); err != nil {
				return fmt.Errorf("the commit of %d MiB failed after %v: %w", messages, time.Since(began), err)
			}
			t.Logf("committed in %v", time.Since(began).Round(time.Millisecond))
			if there, err := hasReady(channel, queue, messages); !there || err != nil {
				return fmt.Errorf(systemtest.BrokenPromise+"the queue does not have all messages of a committed transaction: %w", err)
			}
			if _, err := channel.QueuePurge(queue, false); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	for i, s := range bystanders {
		passed, longest, err := s.since()
		if err != nil || passed == 0 || longest > maxGap {
			t.Errorf("bystander of broker %d: %d messages, longest gap %v, error %v; want steady progress", i+1, passed, longest, err)
		}
		t.Logf("%d messages passed at broker %d, with a gap of at most %v", passed, i+1, longest.Round(time.Millisecond))
	}
}
