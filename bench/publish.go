package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/bench/alarm"
	"github.com/mirrormq/mirrormq/bench/driver"
)

// publisher is one publishing client of a run.
type publisher struct {
	run    *run
	id     uint32
	window *window
	out    driver.Publisher
	url    string // of the connection out
	// interval is the time between two messages, or 0 if the rate is unlimited. due is the time of the next one.
	interval time.Duration
	due      int64
	alarm    *alarm.Alarm

	// Each sent message ends as confirmed, nacked or abandoned.
	sent, confirmed, nacked, abandoned atomic.Uint64
	reconnects                         uint64
	latency                            *latencyShard
	fault                              chan error // receives the error for an invalid confirm; capacity 1

	mu struct {
		sync.Mutex
		unconfirmed []uint64 // the sequence numbers of the nacked and the abandoned messages
	}
}

func newPublisher(r *run, id int, target Target, url string) (*publisher, error) {
	p := &publisher{
		run: r, id: uint32(id), window: newWindow(r.Window),
		latency: r.confirmLatency.of(id), fault: make(chan error, 1),
	}
	if r.Rate > 0 {
		p.interval = time.Duration(float64(r.Publishers) / r.Rate * float64(time.Second))
	}
	var err error
	if p.alarm, err = alarm.New(); err != nil {
		return nil, err
	}
	if err := target.atAny(url, p.connect); err != nil {
		return nil, errors.Join(err, p.alarm.Close())
	}
	return p, nil
}

// connect opens the publisher's connection. REQUIRES: it has no open one, and no message awaits its confirm.
func (p *publisher) connect(url string) error {
	earlier := p.sent.Load() // Each connection counts its tags from 1.
	out, err := p.run.Driver.OpenPublisher(p.run.inVhost(url, int(p.id)), p.run.route(int(p.id)), func(tag uint64, multiple, ack bool) {
		p.onConfirm(earlier+tag, multiple, ack)
	})
	if err == nil {
		p.out, p.url = out, url
	}
	return err
}

func (p *publisher) close() error { return errors.Join(p.out.Close(), p.alarm.Close()) }

func (p *publisher) noteUnconfirmed(sequence uint64, counter *atomic.Uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.unconfirmed = append(p.mu.unconfirmed, sequence)
	counter.Add(1)
}

// excuse marks the unconfirmed messages in a ledger, so that they don't count as lost.
func (p *publisher) excuse(l *ledger) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, sequence := range p.mu.unconfirmed {
		l.set(p.id, sequence)
	}
}

// abandon stops waiting for the confirms of all messages so far.
func (p *publisher) abandon() {
	// The only error is that nothing has been sent.
	_ = p.window.confirm(p.sent.Load(), true, func(sequence uint64, _ int64) { p.noteUnconfirmed(sequence, &p.abandoned) })
}

func (p *publisher) onConfirm(tag uint64, multiple, ack bool) {
	at, measuring := now(), p.run.measuring()
	err := p.window.confirm(tag, multiple, func(sequence uint64, sentAt int64) {
		if !ack {
			p.noteUnconfirmed(sequence, &p.nacked)
			return
		}
		p.confirmed.Add(1)
		if measuring {
			p.latency.record(at - sentAt)
		}
	})
	if ack {
		p.run.confirmGap.note(at)
	}
	if err != nil {
		select {
		case p.fault <- err:
		default:
		}
	}
}

// errNoConfirms is the cause with which a run stops waiting for its publishers.
var errNoConfirms = errors.New("bench: the confirms have stopped")

// publish sends messages until it is told to stop or reaches the limit (0 means no limit). It then
// waits until all messages are confirmed. It replaces a lost connection if the target allows that.
func (p *publisher) publish(ctx context.Context, target Target, stop <-chan struct{}, limit uint64) error {
	// Stagger the publishers evenly over one interval.
	p.due = now() + int64(p.interval)*int64(p.id)/int64(p.run.Publishers)
	for {
		out := p.out
		keep := context.AfterFunc(ctx, func() { driver.Abort(out) }) // A broker with an alarm blocks the write.
		err := p.send(ctx, stop, limit)
		keep()
		if err != nil && ctx.Err() == nil {
			err = driver.Cause(err, out.Failed())
		}
		if ctx.Err() == nil && target.survives(err) {
			_ = out.Close() // The connection is broken.
			p.abandon()
			p.reconnects++
			if err = p.run.reconnect(ctx, target, p.url, p.connect); err == nil {
				continue
			}
		}
		if err != nil && context.Cause(ctx) == errNoConfirms {
			driver.Abort(p.out)
			p.abandon()
			return nil
		}
		return err
	}
}

// send is like publish, for one connection.
func (p *publisher) send(ctx context.Context, stop <-chan struct{}, limit uint64) error {
	random := rand.New(rand.NewPCG(p.run.id, uint64(p.id)))
	body := newBody(p.run.Sizes.Largest(), uint64(p.id))
	for limit == 0 || p.sent.Load() < limit {
		select {
		case <-stop:
			return p.await(ctx, p.settled)
		default:
		}
		at := now()
		if p.interval > 0 {
			if at < p.due {
				if err := p.pause(ctx, stop, time.Duration(p.due-at)); err != nil {
					return err
				}
				continue // the run may have told the publisher to stop during the pause
			}
			at, p.due = p.due, p.due+int64(p.interval)
		}
		if p.window.full() {
			if err := p.await(ctx, func() bool { return !p.window.full() }); err != nil {
				return err
			}
			if p.interval == 0 {
				at = now()
			}
		}
		message := body[:p.run.Sizes.pick(random)]
		stamp{from: p.id, sequence: p.sent.Add(1), sentAt: at, run: p.run.id}.put(message)
		p.window.add(at)
		if err := p.out.Publish(!p.run.Transient, message); err != nil {
			return fmt.Errorf("bench: publish: %w", err)
		}
	}
	return p.await(ctx, p.settled)
}

// pause waits until the next message is due or the publisher is told to stop. A long wait ends
// slightly early, so that the next call can wait for the remaining time with a precise timer.
func (p *publisher) pause(ctx context.Context, stop <-chan struct{}, wait time.Duration) error {
	if err := p.out.Flush(); err != nil {
		return fmt.Errorf("bench: publish: %w", err)
	}
	if wait <= p.run.alarmTail {
		return p.alarm.Sleep(wait)
	}
	timer := time.NewTimer(wait - p.run.alarmTail)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-stop:
		return nil
	case err := <-p.out.Failed():
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// settled reports whether all messages are confirmed. If not, it marks the publisher as waiting, so
// that later confirms signal window.wake.
func (p *publisher) settled() bool {
	p.window.mu.Lock()
	defer p.window.mu.Unlock()
	p.window.mu.waiting = p.window.mu.published != p.window.mu.confirmed
	return !p.window.mu.waiting
}

// await flushes, then waits until the callback returns true. It checks again after each wake-up.
func (p *publisher) await(ctx context.Context, done func() bool) error {
	if err := p.out.Flush(); err != nil {
		return fmt.Errorf("bench: publish: %w", err)
	}
	for !done() {
		select {
		case <-p.window.wake:
		case err := <-p.out.Failed():
			return err
		case err := <-p.fault:
			return err
		case <-ctx.Done():
			published, confirmed := p.window.counts()
			return fmt.Errorf("bench: waiting for confirms (%d of %d received): %w", confirmed, published, ctx.Err())
		}
	}
	return nil
}
