package bridge

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
)

const (
	// maxPumps bounds the workers that use channels at once. Hosted services allow 128 on a connection.
	maxPumps = 40
	// stopTimeout is how long the workers may take to end before their connections are closed.
	stopTimeout = time.Second
	// countPatience is how long a silent queue holds up the sweep, and countTimeout how long a slow one may.
	countPatience, countTimeout = 100 * time.Millisecond, 5 * time.Second
)

var errConnectionLost = errors.New("the connection was lost")

// session is the life of one connection to the old broker. The sweeping goroutine owns it. Workers use
// only config, old.end and the methods awaitTurn, endTurn and twinHasEnded.
type session struct {
	bridges    *Bridges
	config     *Config
	old, here  counter
	publisher  *pumps.End // nil until a message goes to the old broker
	workers    map[*worker]struct{}
	goroutines sync.WaitGroup
	turns      chan struct{}
	waiting    atomic.Int64 // the number of workers that wait for a turn
	looked     time.Time    // when look last ran
}

// runSession connects, and sweeps until ctx ends or a connection is lost. It never returns nil.
func (b *Bridges) runSession(ctx context.Context) error {
	// The connections outlast ctx a little, so that the workers can end without leaving messages unacked.
	connected, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	defer disconnect()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopTimeout, disconnect) })()
	s := &session{bridges: b, config: &b.config, workers: map[*worker]struct{}{}, turns: make(chan struct{}, maxPumps)}
	var calls sync.WaitGroup
	defer calls.Wait()
	old, err := b.config.DialOld(connected)
	if err != nil {
		return err
	}
	defer old.Close()
	here, err := b.config.DialHere(connected)
	if err != nil {
		return err
	}
	defer here.Close()
	old.Shared = true
	s.old, s.here = counter{end: old, calls: &calls, late: map[string]*call{}}, counter{end: here, calls: &calls, late: map[string]*call{}}
	defer s.end(disconnect)
	b.setProblem("")
	for err == nil {
		err = s.sweep(ctx, connected)
	}
	return err
}

// end stops the workers, and waits for them.
func (s *session) end(disconnect func()) {
	for w := range s.workers {
		w.halt()
	}
	defer time.AfterFunc(stopTimeout, disconnect).Stop()
	s.goroutines.Wait()
	for w := range s.workers {
		s.collect(w)
	}
	if s.publisher != nil {
		s.publisher.Close()
	}
	for _, q := range s.bridges.list() {
		q.locked(func() { q.mu.status.Checked = time.Time{} })
	}
}

// failure returns why the session has to end, or nil.
func (s *session) failure(ctx context.Context) error {
	for _, end := range []*pumps.End{s.old.end, s.here.end} {
		if end.Connection.IsClosed() {
			return end.Explain(errConnectionLost)
		}
	}
	return ctx.Err()
}

// sweep visits each queue, and then rests. The rest is at least as long as the visits took, so that
// many queues don't keep the brokers busy.
func (s *session) sweep(ctx, connected context.Context) error {
	start := time.Now()
	s.look()
	for _, q := range s.bridges.list() {
		if err := s.failure(ctx); err != nil {
			return err
		}
		s.visit(connected, q)
		if time.Since(s.looked) > s.config.Poll/10 {
			s.look()
		}
	}
	rested := time.After(max(s.config.Poll, min(time.Since(start), s.config.Turn)))
	for {
		var crowded <-chan time.Time
		if len(s.workers) > maxPumps {
			crowded = time.After(s.config.Poll / 10)
		}
		select {
		case <-crowded:
			s.look()
			continue
		case <-rested:
		case <-s.bridges.wake:
		case <-ctx.Done():
		}
		return s.failure(ctx)
	}
}

// awaitSlot waits until fewer than maxPumps workers run. It returns false if ctx ends first.
func (s *session) awaitSlot(ctx context.Context) bool {
	select {
	case s.turns <- struct{}{}:
		return true
	default:
	}
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	select {
	case s.turns <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *session) endSlot() { <-s.turns }

// start gives a queue a worker.
func (s *session) start(connected context.Context, q *queue, to direction, exclusive bool) error {
	old := s.old.end
	if to == toOld {
		if err := s.connectPublisher(connected); err != nil {
			return err
		}
		old = s.publisher
	}
	working, stop := context.WithCancel(connected)
	w := &worker{
		queue: q, old: old, direction: to, onDemand: to == toHere && !q.mode.drains(), exclusive: exclusive, polls: q.record.AutoDelete,
		part: s.config.Attempt.Part(s.config.Vhost, q.name), stop: stop, done: make(chan struct{}),
		hasEnded: func() bool { return s.twinHasEnded(q) },
	}
	w.rule = s.config.limitRule(w.onDemand)
	w.inSingleFile = q.ordered && to == toHere && !w.onDemand && isLimited(queueargs.Settings(q.record))
	s.workers[w] = struct{}{}
	q.locked(func() { q.mu.worker = w })
	s.goroutines.Go(func() {
		defer close(w.done)
		defer stop()
		w.err = link.Guard(w.part.Config.Logger, func() error { return w.run(connected, working, s) })
	})
	return nil
}

func (s *session) connectPublisher(connected context.Context) (err error) {
	if s.publisher != nil {
		if !s.publisher.Connection.IsClosed() {
			return nil
		}
		s.publisher.Close()
	}
	if s.publisher, err = s.config.DialOld(connected); err == nil {
		s.publisher.Shared = true
	}
	return err
}
