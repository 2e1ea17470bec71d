package protocol

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/ledger"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// TestChurnLosesAndDuplicatesNoMessages publishes to queues of several groups. Meanwhile the
// consumers do everything that AMQP allows: they ack one or many deliveries, requeue, recover,
// cancel, close the channel and drop the connection. In the end every confirmed message must have
// been acked exactly once.
func TestChurnLosesAndDuplicatesNoMessages(t *testing.T) {
	t.Parallel()
	seed := uint64(time.Now().UnixNano())
	if s := testSeed; s != 0 {
		seed = s
	}
	t.Logf("seed %d", seed)
	b, address := bt.StartBroker(t, func(c *broker.Config) { c.Groups = 3 })
	url := "amqp://guest:guest@" + address + "/"
	const queues, publishers, consumers, each = 5, 3, 6, 400
	setup := bt.OpenChannel(t, bt.Dial(t, address))
	for q := range queues {
		bt.DeclareQueue(t, setup, fmt.Sprint("q", q), nil)
	}
	l := new(ledger.Ledger[string])
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	var publishing, consuming sync.WaitGroup
	for p := range publishers {
		publishing.Go(func() {
			random := rand.New(rand.NewPCG(seed, uint64(p)))
			if err := publishConfirmed(ctx, bt.Dial(t, address), p, each, random, l, queues); err != nil {
				t.Error(err)
			}
		})
	}
	done := make(chan struct{})
	for n := range consumers {
		consuming.Go(func() {
			random := rand.New(rand.NewPCG(seed, 100+uint64(n)))
			for {
				select {
				case <-done:
					return
				default:
				}
				if err := consumeForAWhile(url, random, l, queues); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	publishing.Wait()
	close(done)
	consuming.Wait()
	// A dropped connection keeps its messages until the broker has noticed its end.
	wait.For(t, "the consumers' connections to end", func() bool {
		return len(bt.Get[[]apitypes.Connection](t, b, "connections")) == 1+publishers
	})
	drain(t, setup, l, queues)
	confirmed := l.Select(ledger.Message.IsConfirmed)
	if len(confirmed) != publishers*each {
		t.Errorf("%d messages were confirmed, want %d", len(confirmed), publishers*each)
	}
	for _, body := range confirmed {
		m := l.Message(body)
		if m.Acks != 1 {
			t.Fatalf(bt.BrokenPromise+"%s was acked %d times, want once", body, m.Acks)
		}
		if slices.ContainsFunc(m.Deliveries[1:], func(d ledger.Delivery) bool { return !d.Redelivered }) {
			t.Errorf(bt.BrokenPromise+"%s was delivered again without the redelivered flag", body)
		}
	}
}

// publishConfirmed publishes messages to random queues and waits for all confirms.
func publishConfirmed(ctx context.Context, c *amqp091.Connection, p, each int, random *rand.Rand, l *ledger.Ledger[string], queues int) error {
	ch, err := c.Channel()
	if err != nil {
		return err
	}
	if err := ch.Confirm(false); err != nil {
		return err
	}
	confirms := make([]*amqp091.DeferredConfirmation, each)
	body := func(i int) string { return fmt.Sprintf("%d-%d", p, i) }
	for i := range confirms {
		message := amqp091.Publishing{Body: []byte(body(i))}
		confirms[i], err = ch.PublishWithDeferredConfirm("", fmt.Sprint("q", random.IntN(queues)), false, false, message)
		if err != nil {
			return err
		}
	}
	for i, confirm := range confirms {
		if ok, err := confirm.WaitContext(ctx); !ok || err != nil {
			return fmt.Errorf("publish %s: confirmed %v, error %w", body(i), ok, err)
		}
		l.Confirm(body(i))
	}
	return nil
}

// To replay an earlier run, set testSeed to that run's seed. 0 selects a new seed.
var testSeed uint64

// drain consumes all remaining messages.
func drain(t *testing.T, ch *amqp091.Channel, l *ledger.Ledger[string], queues int) {
	t.Helper()
	for q := range queues {
		for {
			d, ok, err := ch.Get("q"+strconv.Itoa(q), false)
			bt.Must(t, err)
			if !ok {
				break
			}
			l.Deliver(string(d.Body), "", d.Redelivered)
			l.Ack(string(d.Body))
			bt.Must(t, d.Ack(false))
		}
	}
}

// consumeForAWhile runs one consumer's connection. It acks only messages that it will not requeue,
// and disconnects in a randomly chosen way.
func consumeForAWhile(url string, random *rand.Rand, l *ledger.Ledger[string], queues int) error {
	c, err := amqp091.Dial(url)
	if err != nil {
		return err
	}
	defer c.Close()
	ch, err := c.Channel()
	if err != nil {
		return err
	}
	if err := ch.Qos(1+random.IntN(50), 0, random.IntN(3) == 0); err != nil {
		return err
	}
	deliveries, err := ch.Consume("q"+strconv.Itoa(random.IntN(queues)), "t", false, false, false, false, nil)
	if err != nil {
		return err
	}
	var held []amqp091.Delivery
	enough := time.After(time.Duration(20+random.IntN(100)) * time.Millisecond)
	for {
		select {
		case d := <-deliveries:
			l.Deliver(string(d.Body), "", d.Redelivered)
			held = append(held, d)
		case <-enough:
			return endConsumer(c, ch, random)
		}
		switch random.IntN(12) {
		case 0: // Ack all deliveries so far.
			for i := range held {
				l.Ack(string(held[i].Body))
			}
			err, held = held[len(held)-1].Ack(true), held[:0]
		case 1:
			err, held = held[len(held)-1].Nack(true, true), held[:0]
		case 2, 3, 4:
			i := random.IntN(len(held))
			err = held[i].Reject(true)
			held = append(held[:i], held[i+1:]...)
		default:
			i := random.IntN(len(held))
			l.Ack(string(held[i].Body))
			err = held[i].Ack(false)
			held = append(held[:i], held[i+1:]...)
		}
		if err != nil {
			return err
		}
	}
}

// endConsumer disconnects in one of several ways. It first makes sure that the consumer's acks have
// arrived. Otherwise the test could not know which result to expect, because the broker may or may
// not apply an ack that is in flight when the connection drops.
func endConsumer(c *amqp091.Connection, ch *amqp091.Channel, random *rand.Rand) error {
	if err := ch.Qos(1, 0, false); err != nil {
		return err
	}
	switch random.IntN(4) {
	case 0:
		if err := ch.Cancel("t", false); err != nil {
			return err
		}
		return ch.Close()
	case 1:
		return ch.Close()
	case 2:
		return c.Close()
	}
	// Drop the connection: the deadline passes before connection.close is sent.
	_ = c.CloseDeadline(time.Now())
	return nil
}
