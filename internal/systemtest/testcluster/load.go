package testcluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	// firstTime is the timeout for each client's first confirm or delivery.
	firstTime = wait.Patience
	// drainTime is the default of Load.drainTime.
	drainTime = 10 * time.Second
	// probePause is the pause between two writes of the disk probe.
	probePause = 10 * time.Millisecond
)

// LoadConfig says what clients do. There is a publisher and a consumer on each
// broker for each queue.
type LoadConfig struct {
	Queue string
	// Also holds the names of additional queues.
	Also      []string
	Arguments amqp091.Table
	Rate      int // messages per second, per publisher
	Window    int // each publisher's limit of unconfirmed messages
	Size      int // mean body size in bytes
	// Probe, if set, is a directory on the brokers' disk. The load continuously writes and syncs a
	// file there, to measure the stalls that the disk alone causes.
	Probe string
	Seed  uint64
}

// Load is a set of running clients.
type Load struct {
	cluster    *Cluster
	config     LoadConfig
	cancel     context.CancelFunc
	quiet      chan struct{}
	wait       sync.WaitGroup
	begin      func(b *Broker, rate int) // starts one broker's clients
	publishers []*publisher
	consumers  []*consumer
	disk       *meter
	// drainTime is how long Drain waits for another delivery. After that, missing messages count as lost.
	drainTime time.Duration
}

// StartLoad starts the clients and returns when each of them has had a confirm
// or a message.
func (c *Cluster) StartLoad(ctx context.Context, config LoadConfig) (*Load, error) {
	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	l := &Load{cluster: c, config: config, cancel: cancel, quiet: make(chan struct{}), drainTime: drainTime}
	l.begin = func(b *Broker, rate int) {
		for n, queue := range append([]string{config.Queue}, config.Also...) {
			number := uint64(b.index)<<8 | uint64(2*n)
			p := &publisher{client: l.client(b, queue, number), number: c.Ledger.publisher(), rate: rate, size: config.Size, quiet: l.quiet}
			k := &consumer{l.client(b, queue, number+1)}
			l.publishers, l.consumers = append(l.publishers, p), append(l.consumers, k)
			l.wait.Go(func() { p.run(running, p.session) })
			l.wait.Go(func() { k.run(running, k.session) })
		}
	}
	for _, b := range c.Brokers {
		l.begin(b, config.Rate)
	}
	l.disk = &meter{timeline: c.Timeline}
	if config.Probe != "" {
		f, err := os.CreateTemp(config.Probe, "probe")
		if err != nil {
			l.Close()
			return nil, err
		}
		l.wait.Go(func() { probe(running, f, l.disk) })
	}
	ctx, stop := context.WithTimeout(ctx, firstTime)
	defer stop()
	if err := l.AwaitFlow(ctx, 0, c.Brokers...); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// Join starts clients on a broker that has joined the cluster. It returns when each client has had
// a confirm or a message. The rate is in messages per second, per publisher.
func (l *Load) Join(ctx context.Context, b *Broker, rate int) error {
	l.begin(b, rate)
	return l.AwaitFlow(ctx, 0, b)
}

// Leave stops tracking the clients of a broker that was removed permanently.
func (l *Load) Leave(b *Broker) {
	for i := len(l.publishers) - 1; i >= 0; i-- {
		if l.publishers[i].broker == b {
			l.publishers, l.consumers = slices.Delete(l.publishers, i, i+1), slices.Delete(l.consumers, i, i+1)
		}
	}
}

// meters returns the meters of the given brokers' publishers and consumers.
func (l *Load) meters(of []*Broker) (confirms, deliveries []*meter) {
	for i, p := range l.publishers {
		if slices.Contains(of, p.broker) {
			confirms, deliveries = append(confirms, p.meter), append(deliveries, l.consumers[i].meter)
		}
	}
	return confirms, deliveries
}

// probe writes to a file and syncs it every probePause. When ctx ends, it removes the file.
func probe(ctx context.Context, f *os.File, m *meter) {
	defer os.Remove(f.Name())
	defer f.Close()
	for base.Sleep(ctx, probePause) == nil {
		if _, err := f.WriteAt(make([]byte, 4<<10), 0); err != nil || f.Sync() != nil {
			return // The probe only measures, so its errors don't fail the test.
		}
		m.event()
	}
}

// AwaitFlow waits until each client of the given brokers has had a confirm or a delivery after the
// given time.
func (l *Load) AwaitFlow(ctx context.Context, since time.Duration, brokers ...*Broker) error {
	return wait.Poll(ctx, func() error {
		for i, p := range l.publishers {
			confirm, message := p.meter.newest(), l.consumers[i].meter.newest()
			if slices.Contains(brokers, p.broker) && (confirm <= since || message <= since) {
				return fmt.Errorf("testcluster: clients are stalled: %s at %s: last confirm at %.3f, last message at %.3f, now %.3f",
					p.queue, p.broker.Name, confirm.Seconds(), message.Seconds(), l.cluster.Timeline.now().Seconds())
			}
		}
		return nil
	})
}

// Begin starts measuring stalls.
func (l *Load) Begin() {
	l.disk.begin()
	for i := range l.publishers {
		l.publishers[i].meter.begin()
		l.consumers[i].meter.begin()
	}
}

// StandStill holds the longest stalls that clients saw.
type StandStill struct {
	Confirms, Deliveries Gap
	// Publish is the longest that a publish waited for its confirm.
	Publish Gap
	// Disk is the longest stall of the disk probe, which is independent of the brokers.
	Disk Gap
}

func (s StandStill) String() string {
	text := fmt.Sprintf("confirms stalled for %d ms (from %.3f), deliveries for %d ms (from %.3f), a publish took %d ms (from %.3f)",
		s.Confirms.Length.Milliseconds(), s.Confirms.From.Seconds(), s.Deliveries.Length.Milliseconds(), s.Deliveries.From.Seconds(),
		s.Publish.Length.Milliseconds(), s.Publish.From.Seconds())
	if s.Disk.Length > 0 {
		text += fmt.Sprintf(", the disk stalled for %d ms (from %.3f)", s.Disk.Length.Milliseconds(), s.Disk.From.Seconds())
	}
	return text
}

// End returns the longest stalls of the given brokers' clients since Begin.
func (l *Load) End(living ...*Broker) StandStill {
	s := StandStill{Disk: l.disk.end()}
	confirms, deliveries := l.meters(living)
	for _, m := range confirms {
		s.Confirms, s.Publish = s.Confirms.max(m.end()), s.Publish.max(m.slowest())
	}
	for _, m := range deliveries {
		s.Deliveries = s.Deliveries.max(m.end())
	}
	l.cluster.Timeline.Note("%v", s)
	return s
}

// LastConfirm returns when a broker's publisher got its newest confirm.
func (l *Load) LastConfirm(b *Broker) (last time.Duration) {
	confirms, _ := l.meters([]*Broker{b})
	for _, m := range confirms {
		last = max(last, m.newest())
	}
	return last
}

// Drain stops the publishers and waits until all their messages are confirmed and consumed. It
// gives up after drainTime without a delivery; the ledger then reports the missing messages.
func (l *Load) Drain(ctx context.Context) error {
	close(l.quiet)
	l.cluster.Timeline.Note("publishers stop")
	last, lastTime := -1, time.Now()
	for {
		undelivered, unconfirmed := l.cluster.Ledger.outstanding()
		if undelivered == 0 && unconfirmed == 0 {
			break
		}
		if n := l.cluster.Ledger.counts().Delivered; n != last {
			last, lastTime = n, time.Now()
		}
		if time.Since(lastTime) > l.drainTime {
			l.cluster.Timeline.Note("deliveries have stopped with %d messages undelivered and %d unconfirmed", undelivered, unconfirmed)
			break
		}
		if err := base.Sleep(ctx, 10*poll); err != nil {
			return err
		}
	}
	return l.awaitEmpty(ctx)
}

// awaitEmpty waits until every broker reports empty queues, which proves that no message is stuck.
func (l *Load) awaitEmpty(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, l.drainTime)
	defer stop()
	return wait.Poll(ctx, func() error {
		for _, p := range l.publishers {
			if q, err := p.broker.queue(ctx, p.queue); err != nil || q.Messages > 0 {
				return fmt.Errorf("testcluster: %s reports %d ready and %d unacked messages in %s (error: %v), want none",
					p.broker.Name, q.Ready, q.Unacked, p.queue, err)
			}
		}
		return nil
	})
}

// Close ends the clients.
func (l *Load) Close() {
	l.cancel()
	l.wait.Wait()
}
