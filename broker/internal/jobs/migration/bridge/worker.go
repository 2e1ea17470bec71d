package bridge

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	machine "github.com/mirrormq/mirrormq/queue"
)

const (
	// prefetch is small because a lost connection counts as a delivery of every prefetched message.
	prefetch = 100
	// consumerPriority makes a broker serve its clients first. This cluster does not count such a
	// consumer as demand.
	consumerPriority = -1
	// consumerTag is the tag of the bridges' consumers on both sides.
	consumerTag = pumps.MigrationPrefix + "bridge"
)

var errStuck = errors.New(pumps.Refusal)

// worker passes one queue's messages in one direction, until the sweep stops it or it fails.
type worker struct {
	queue        *queue
	old          *pumps.End // the shared connection on which the worker consumes or publishes
	direction    direction
	onDemand     bool              // whether the worker waits for demand in this cluster
	rule         machine.LimitRule // for the messages to this cluster
	inSingleFile bool              // only one message may be in flight, because a later one could overtake a refused one
	exclusive    bool
	polls        bool // see links.Pump.Polls
	part         *link.Attempt
	hasEnded     func() bool // see session.twinHasEnded
	stop         context.CancelFunc
	done         chan struct{}
	err          error // set before done is closed
	failed       bool  // likewise; says that the pump has ended with an error

	// runs counts the starts and the ends of the pump, so it is odd while the worker may have a consumer.
	runs atomic.Uint64
	// started and stopped hold the times at which the worker got its turn, and was told to stop.
	started, stopped atomic.Pointer[time.Time]

	// The sweeping goroutine owns these fields.
	seen     uint64 // the number of passed messages at the last look
	seenTime time.Time

	// The queue's mutex guards these fields.
	taken   uint64          // messages that are confirmed or in flight
	acked   uint64          // messages whose acks the source has certainly processed
	flagged uint64          // messages that this worker has added to Twice
	latest  [prefetch]int64 // the delivery counts of the last messages, indexed by their number
	highest int64           // the highest delivery count of all messages
	// spent is the highest delivery count that a failure has left a message with at the source.
	spent int64
	// awaitsRoom is set while the old broker's queue is too full for the next message.
	awaitsRoom bool
}

// halt tells the worker to cancel its consumer, to pass the messages that it holds, and to end.
func (w *worker) halt() {
	now := time.Now()
	w.stopped.CompareAndSwap(nil, &now)
	w.stop()
}

// run returns soon after the context named working has ended. The end of ctx breaks the connections.
func (w *worker) run(ctx, working context.Context, s *session) (err error) {
	if !s.awaitSlot(working) {
		return nil
	}
	defer s.endSlot()
	now := time.Now()
	w.started.Store(&now)
	// An alarm in this cluster may keep a halted worker from passing its last messages. Closing the
	// connection gives them back to the old broker, and frees the queue for a worker in the other direction.
	connected, disconnect := context.WithCancel(ctx)
	defer disconnect()
	defer context.AfterFunc(working, func() { time.AfterFunc(s.config.MaxPause, disconnect) })()
	here, err := s.config.DialHere(connected)
	if err != nil {
		return err
	}
	defer here.Close()
	pump := w.newPump(ctx, s.config, w.old, here)
	if w.direction == toOld {
		pump.From, pump.To = here, w.old
		if err := openEntrance(s.old.end, w.queue.name); err != nil {
			return err
		}
		// After an error, Bridges.CleanUp removes the exchange.
		defer func() { _ = removeEntrances(s.old.end, w.queue.name) }()
	}
	if w.inSingleFile {
		pump.Prefetch = 1
	}
	for err == nil && working.Err() == nil {
		switch {
		case w.direction == toOld:
			err = w.pumpIntoRoom(ctx, working, s, pump)
		case w.onDemand:
			err = w.pumpOnDemand(ctx, working, pump)
		default:
			err = w.pump(ctx, pump, working.Done())
		}
	}
	return err
}

func (w *worker) newPump(ctx context.Context, c *Config, from, to *pumps.End) *pumps.Pump {
	q := w.queue
	return &pumps.Pump{
		From: from, To: to, Queue: q.name, Prefetch: prefetch, Exclusive: w.exclusive, Polls: w.polls,
		ConsumerTag: consumerTag, ConsumerArguments: amqp091.Table{"x-priority": int32(consumerPriority)},
		Rewrite: func(d *amqp091.Delivery, out *pumps.Outgoing) bool {
			w.take(d)
			if w.direction == toHere {
				addressHere(d, out, q.name, w.rule)
			} else {
				addressOld(d, out, q.name)
			}
			if c.Rewrite != nil {
				c.Rewrite(q.name, w.direction == toOld, out)
			}
			return true
		},
		Repeat: func(out *pumps.Outgoing) {
			q.locked(w.countTwice)
			markRepeat(w.direction, out)
		},
		Check: func() error {
			if stopped := w.stopped.Load(); stopped != nil && time.Since(*stopped) > c.Turn {
				if _, reason := w.part.Progress(); reason != "" {
					return errStuck
				}
			}
			var ahead uint64 // It grows with the flagged messages, so a long run of them needs few commits.
			q.locked(func() { ahead = w.flagged })
			return q.reserve(ctx, c.Store, ahead)
		},
	}
}

// take counts a message that the source has delivered.
func (w *worker) take(d *amqp091.Delivery) {
	count := deliveries(d)
	w.queue.locked(func() {
		w.latest[w.taken%prefetch], w.highest = count, max(w.highest, count)
		w.taken++
		if d.Redelivered {
			w.countTwice()
		}
	})
}

// countTwice counts a possible extra copy. REQUIRES: the queue's mutex is held.
func (w *worker) countTwice() {
	w.flagged++
	w.queue.mu.status.Twice++
}

// pumpOnDemand waits until a consumer of this cluster waits for messages, and pumps until none does.
func (w *worker) pumpOnDemand(ctx, working context.Context, pump *pumps.Pump) error {
	if err := w.part.AwaitDemand(working, true); err != nil {
		if working.Err() != nil {
			return nil
		}
		return err
	}
	watching, stop := context.WithCancel(working)
	satisfied := make(chan struct{})
	go func() {
		defer close(satisfied)
		_ = w.part.AwaitDemand(watching, false) // After an error the pump stops, and the next wait reports the error.
	}()
	err := w.pump(ctx, pump, satisfied)
	stop()
	<-satisfied
	return err
}

// pump runs the pump once, and accounts for the messages that it leaves at the source.
func (w *worker) pump(ctx context.Context, pump *pumps.Pump, until <-chan struct{}) error {
	if w.hasEnded() { // The demand may be a new session's, which has begun since the sweep looked.
		w.halt()
		return nil
	}
	pump.Until = until
	w.runs.Add(1)
	err := pump.Run(ctx, w.part)
	w.runs.Add(1)
	passed, reason := w.part.Progress()
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if w.failed = err != nil; w.failed {
		// A client of the source may get these messages again, and then they never pass the bridge.
		q.mu.status.Twice += min(w.taken-w.acked, prefetch)
	}
	if left := w.taken - passed; left > 0 {
		for i := range min(left, prefetch) {
			w.spent = max(w.spent, w.latest[(w.taken-1-i)%prefetch]+1)
		}
		if reason != "" { // A message that was set aside may be much older.
			w.spent = w.highest + 1
		}
		err = cmp.Or(err, errors.New(cmp.Or(reason, errStuck.Error())))
	}
	w.taken, w.acked = passed, passed
	return err
}
