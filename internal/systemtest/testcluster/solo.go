package testcluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	// SoloPublishers is the number of a Solo's publishers. There are several, so that one fsync covers
	// publishes from more than one client.
	SoloPublishers = 3
	// syncEvery is how many acks Consume sends before it makes sure that they are synced.
	syncEvery = 25
)

// Solo is a standalone broker with one queue, for tests of its storage. Unlike the clients of a Load,
// its clients run at full speed, and end with their connection. Only one consumer may run at a time,
// so the ledger demands publish order even of redeliveries.
type Solo struct {
	*Broker
	load    *Load
	t       *testing.T
	clients atomic.Uint64
	earlier int // the size of the output of earlier processes
}

// StartSolo starts a broker on a data directory, with further arguments. The clients use the config's
// Queue, Arguments, Window and Seed. The broker is killed when the test ends.
func StartSolo(t *testing.T, data string, config LoadConfig, args ...string) *Solo {
	t.Helper()
	c, err := prepare(Config{Binary: systemtest.Binary(t), Dir: t.TempDir(), Brokers: 1, Alone: true, Args: args})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.Ledger.mu.oneConsumer = true
	for range SoloPublishers {
		c.Ledger.publisher()
	}
	s := &Solo{Broker: c.Brokers[0], load: &Load{cluster: c, config: config}, t: t}
	s.Start(data)
	return s
}

// Start starts the broker again on a data directory, and returns when the broker is ready.
func (s *Solo) Start(data string) {
	s.t.Helper()
	s.Check(s.start(data, false))
	s.load.cluster.Ledger.healed(s.index)
}

// TryStart starts the broker, and kills it once it is ready. The broker may also exit before that.
func (s *Solo) TryStart(data string) {
	s.t.Helper()
	err := s.start(data, true)
	if s.answers() {
		s.Check(err)
	}
	s.Kill()
}

func (s *Solo) start(data string, mayExit bool) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), wait.Patience)
	defer cancel()
	s.Data, s.earlier = data, len(s.Tail(math.MaxInt32))
	s.args = s.serve(s.load.cluster.config.Args...)
	if err := s.launch(mayExit); err != nil {
		s.t.Fatal(err)
	}
	return s.AwaitReady(ctx)
}

// Kill ends the broker with SIGKILL.
func (s *Solo) Kill() { s.load.cluster.Kill(s.Broker) }

// Suspend stops the broker's process and waits until all its threads have stopped, or lets it go on.
func (s *Solo) Suspend(suspended bool) error { return s.pause(suspended) }

// Said returns the output of the broker's newest process.
func (s *Solo) Said() string { return s.Tail(math.MaxInt32)[s.earlier:] }

// MayExit allows the broker to exit by itself. The returned channel is closed once it has exited.
func (s *Solo) MayExit() <-chan struct{} {
	s.load.cluster.fault("about to fail", s.Broker)
	return s.expectEnd()
}

// Counts returns the ledger's counts so far.
func (s *Solo) Counts() Counts { return s.load.cluster.Ledger.counts() }

// Check ends the test if err is not nil, if a guarantee is broken, or if the broker exited unexpectedly.
func (s *Solo) Check(err error) {
	s.t.Helper()
	c := s.load.cluster
	if said := append(c.Ledger.SoFar(), c.Problems()...); len(said) > 1 || err != nil {
		s.t.Fatalf("the last output of the broker:\n%s\n%s\n%s\nerror: %v", s.Tail(3000), c.Timeline, strings.Join(said, "\n"), err)
	}
}

func (s *Solo) client() client {
	return s.load.client(s.Broker, s.load.config.Queue, s.clients.Add(1))
}

// Publish lets one of the SoloPublishers send n messages with a mean size in bytes, and returns nil once
// all are confirmed. If n is 0, it publishes until the connection breaks. It never resends a message.
func (s *Solo) Publish(number, n, size int) error {
	p := &publisher{client: s.client(), number: number, rate: 1e9, size: size, limit: n}
	return p.connect(s.t.Context(), p.session)
}

// Consume receives and acks messages until the connection breaks. After every few acks it publishes a
// marker to another queue. The marker's confirm proves that the earlier acks are synced.
func (s *Solo) Consume() error {
	c, ledger := s.client(), s.load.cluster.Ledger
	return c.connect(s.t.Context(), func(ctx context.Context, _ *amqp091.Connection, channel *amqp091.Channel, number int32) error {
		markers, err := channel.QueueDeclare(c.queue+".marker", true, false, false, false, s.load.config.Arguments)
		if err != nil {
			return err
		}
		deliveries, err := c.consume(ctx, channel)
		if err = errors.Join(err, channel.Confirm(false)); err != nil {
			return err
		}
		for {
			acked, err := s.take(deliveries, number, syncEvery)
			if err != nil {
				return err
			}
			marker, err := channel.PublishWithDeferredConfirm("", markers.Name, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent})
			if err != nil || !marker.Wait() {
				return errors.Join(err, errors.New("the marker was not confirmed"))
			}
			ledger.synced(acked)
			if _, err := channel.QueuePurge(markers.Name, false); err != nil {
				return err
			}
		}
	})
}

// take receives and acks n messages. It gives up after wait.Patience without a delivery.
func (s *Solo) take(deliveries <-chan amqp091.Delivery, connection int32, n int) (acked []message, err error) {
	for len(acked) < n && err == nil {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return nil, errClosed
			}
			acked = append(acked, s.load.cluster.Ledger.deliver(connection, d.Body, d.Redelivered))
			err = d.Ack(false)
		case <-time.After(wait.Patience):
			err = fmt.Errorf("got %d messages, want %d", len(acked), n)
		}
	}
	return acked, err
}

// Judge consumes the whole queue, and ends the test on any broken guarantee. It publishes nothing, so it
// works on a full disk. Afterwards the ledger forgets all deliveries, so that the test can judge another
// copy of the data.
func (s *Solo) Judge() Counts {
	s.t.Helper()
	c, ledger, connected := s.client(), s.load.cluster.Ledger, false
	err := c.connect(s.t.Context(), func(ctx context.Context, _ *amqp091.Connection, channel *amqp091.Channel, number int32) error {
		connected = true
		queue, err := channel.QueueDeclarePassive(c.queue, true, false, false, false, nil)
		if err != nil {
			return err
		}
		deliveries, err := c.consume(ctx, channel)
		if err != nil {
			return err
		}
		if _, err := s.take(deliveries, number, queue.Messages); err != nil {
			return err
		}
		// The broker answers the purge only after it has written the earlier acks.
		if left, err := channel.QueuePurge(c.queue, false); err != nil || left > 0 {
			return errors.Join(err, fmt.Errorf("the queue has more than the %d messages that it reported", queue.Messages))
		}
		return nil
	})
	if !connected {
		s.Check(err) // The messages may be there, so they don't count as lost.
	}
	counts, problems := ledger.Judge()
	if len(problems) > 0 || counts.Confirmed == 0 {
		err = errors.Join(err, fmt.Errorf("want confirmed messages and no problems, got %d problems", len(problems)))
	}
	s.Check(err)
	ledger.forgetDeliveries()
	return counts
}
