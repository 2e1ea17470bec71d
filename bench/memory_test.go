package bench

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// memoryBroker is a Driver with a built-in broker that can inject faults. It keeps one queue and
// hands messages to consumers in turn.
type memoryBroker struct {
	mu        sync.Mutex
	consumers []*memoryConsumer
	next      int
	count     int

	// misbehave returns the bodies to deliver for the n-th message (from 1). An empty result
	// simulates a loss, and two bodies simulate a duplicate.
	misbehave func(n int, body []byte) [][]byte
	// nack reports whether to refuse the n-th publish.
	nack func(n int) bool
}

type memoryPublisher struct {
	broker    *memoryBroker
	confirmed func(tag uint64, multiple, ack bool)
	tag       uint64
	failed    chan error
}

type memoryConsumer struct {
	deliveries chan driver.Delivery
	done       sync.WaitGroup
	tag        uint64
	acked      uint64
	ackCalls   int
}

func (b *memoryBroker) OpenAdmin(string) (driver.Admin, error) { return nil, errors.ErrUnsupported }

func (b *memoryBroker) OpenPublisher(_ string, _ driver.Route, confirmed func(tag uint64, multiple, ack bool)) (driver.Publisher, error) {
	return &memoryPublisher{broker: b, confirmed: confirmed, failed: make(chan error, 1)}, nil
}

func (b *memoryBroker) OpenConsumer(_ string, _ driver.Route, _ int, deliver func(driver.Delivery)) (driver.Consumer, error) {
	c := &memoryConsumer{deliveries: make(chan driver.Delivery, 1<<16)}
	c.done.Go(func() {
		for d := range c.deliveries {
			deliver(d)
		}
	})
	b.mu.Lock()
	defer b.mu.Unlock()
	b.consumers = append(b.consumers, c)
	return c, nil
}

func (b *memoryBroker) publish(body []byte) (ack bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count++
	if b.nack != nil && b.nack(b.count) {
		return false
	}
	bodies := [][]byte{slices.Clone(body)}
	if b.misbehave != nil {
		bodies = b.misbehave(b.count, bodies[0])
	}
	for _, body := range bodies {
		c := b.consumers[b.next%len(b.consumers)]
		b.next++
		c.tag++
		c.deliveries <- driver.Delivery{Tag: c.tag, Body: body}
	}
	return true
}

func (p *memoryPublisher) Publish(_ bool, body []byte) error {
	p.tag++
	p.confirmed(p.tag, p.tag%2 == 0, p.broker.publish(body))
	return nil
}

func (p *memoryPublisher) Flush() error         { return nil }
func (p *memoryPublisher) Failed() <-chan error { return p.failed }
func (p *memoryPublisher) Close() error         { return nil }

func (c *memoryConsumer) Ack(tag uint64, multiple bool) error {
	if !multiple && tag != c.acked+1 {
		return errors.New("an ack skipped a delivery tag")
	}
	c.acked = tag
	c.ackCalls++
	return nil
}

func (c *memoryConsumer) Failed() <-chan error { return nil }

func (c *memoryConsumer) Close() error {
	close(c.deliveries)
	c.done.Wait()
	return nil
}

// playInMemory is like Run, but declares no queues. It runs in a synctest bubble, so waiting for a
// lost message takes no real time and a busy machine delays nothing. Each read of the broker's
// counters takes a millisecond of virtual time.
func playInMemory(t *testing.T, broker *memoryBroker, s Scenario) (result report.Report) {
	t.Helper()
	slow := func(context.Context) (Counters, error) {
		<-time.After(time.Millisecond)
		return Counters{}, nil
	}
	synctest.Test(t, func(t *testing.T) {
		s.Driver = broker
		r, err := newRun(s)
		testsupport.Must(t, err)
		r.alarmTail = 0 // Don't sleep on an alarm: that timer uses the kernel's clock, not the bubble's.
		result, err = r.play(t.Context(), Target{Name: "memory", URLs: []string{"memory"}, Counters: slow})
		testsupport.Must(t, err)
	})
	return result
}

// counted returns a scenario that sends exactly n messages.
func counted(n int) Scenario {
	s := throughput()
	s.WarmUp, s.Duration, s.Count = 0, 0, n
	return s
}
