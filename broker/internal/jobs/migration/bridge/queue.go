package bridge

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	machine "github.com/mirrormq/mirrormq/queue"
)

// Counts holds what the bridge of a queue has done.
type Counts struct {
	// Moved and Returned count the messages that this cluster and the old broker have confirmed.
	Moved, Returned uint64
	// Twice is an upper bound of the extra copies that the bridge has caused. It counts the messages that
	// passed with the redelivered flag, and those whose acks may have been lost.
	Twice uint64
}

// Status is the state of one queue's bridge.
type Status struct {
	Queue string
	Counts
	Old, Here Side
	// Checked is when the count of Old and Here began. It is zero before the first count, and after a
	// count has failed.
	Checked time.Time
	// Missing says that the old broker has no such queue.
	Missing bool
	// InFlight counts the messages that have left one side, and that the other has not confirmed yet.
	InFlight int
	// Problem says why messages can't pass, or is "".
	Problem string
	// Full says that the problem is a lack of room at the destination.
	Full bool
}

// queue is the bridge of one queue.
type queue struct {
	name    string
	ordered bool

	// The sweeping goroutine owns these fields.
	record     *topology.Queue // nil if the queue was deleted
	mode       Mode
	counting   retry
	pumping    retry
	haltedAt   int64 // the delivery limit that halted the bridge, or 0
	halts      int   // how often a delivery limit has halted the bridge
	losses     int64 // the number of consecutive workers that failed before they passed a message
	recent     direction
	recentTime time.Time
	dead       int       // the bridge's consumers that have lost their connection, and that the old broker may still count
	died       time.Time // when the last of them did

	mu struct {
		sync.Mutex
		status Status // without the counts of the running worker, except for Twice
		worker *worker
		limits machine.Settings // of the queue in this cluster, at the last sweep
		// Invariant: covered <= reserved, and the topology holds a Twice of at least covered.
		reserved, covered         uint64
		countProblem, pumpProblem string
	}
}

// retry delays the next try after a failure.
type retry struct {
	pause time.Duration
	at    time.Time
}

// failed doubles the pause within the given bounds, and begins it.
func (r *retry) failed(shortest, longest time.Duration) {
	r.pause = base.Backoff{Min: shortest, Max: longest}.After(r.pause)
	r.at = time.Now().Add(r.pause)
}

func (r *retry) due() bool { return !time.Now().Before(r.at) }

func newQueue(name string, ordered bool, stored Counts) *queue {
	q := &queue{name: name, ordered: ordered}
	q.mu.status = Status{Queue: name, Counts: stored}
	return q
}

// maxHalts is the number of halts after which a change of the mode no longer resumes a bridge. A client
// that comes and goes changes the mode again and again, and each failed try uses up a delivery.
const maxHalts = 3

// setMode ends the pauses of a bridge if its mode changes.
func (q *queue) setMode(mode Mode) {
	if mode == q.mode {
		return
	}
	q.mode, q.counting, q.pumping = mode, retry{}, retry{}
	if q.halts < maxHalts {
		q.haltedAt = 0
	}
}

// deadConsumers returns how many of the old broker's consumers are the bridge's own former ones. A quorum
// queue counts the consumers of a dead node until that node returns.
func (q *queue) deadConsumers(counted Side, c *Config) int {
	recent := time.Since(q.died) <= c.MaxPause
	if recent && counted == (Side{}) { // RabbitMQ also gives this answer while the queue elects a leader.
		return 0
	}
	if q.dead = min(q.dead, counted.Consumers); q.dead > 0 && c.HasDeadNode() {
		return q.dead
	}
	if !recent { // By now a dead node would be known.
		q.dead = 0
	}
	return 0
}

// locked runs f with the queue's mutex held.
func (q *queue) locked(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f()
}

func (q *queue) worker() (w *worker) {
	q.locked(func() { w = q.mu.worker })
	return w
}

func (q *queue) status() Status {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.statusLocked()
}

// REQUIRES: mu held.
func (q *queue) statusLocked() Status {
	s := q.mu.status
	s.Problem = cmp.Or(q.mu.countProblem, q.mu.pumpProblem)
	if w := q.mu.worker; w != nil {
		passed, reason := w.part.Progress()
		s.add(w.direction, passed)
		s.InFlight = int(w.taken - passed)
		s.Problem = cmp.Or(w.old.Blocked(), reason, s.Problem) // The workers share the connection w.old.
		if w.isFull(reason) && !s.Checked.IsZero() {           // A queue that can't be counted may be unavailable instead.
			s.Full, s.Problem = true, describeFull(&s, w.direction, q.mu.limits)
		}
	}
	return s
}

func (c *Counts) add(d direction, messages uint64) {
	if d == toHere {
		c.Moved += messages
	} else {
		c.Returned += messages
	}
}

// reserve returns once the stored Twice covers the live count, and a whole prefetch of lost acks. It
// stores ahead by the given number, so that few batches have to wait for a commit.
func (q *queue) reserve(ctx context.Context, store func(context.Context, string) error, ahead uint64) error {
	var target uint64
	q.locked(func() {
		if needed := q.mu.status.Twice + prefetch; needed > q.mu.covered {
			target = needed + ahead
			q.mu.reserved = max(q.mu.reserved, target)
		}
	})
	if target == 0 {
		return nil
	}
	if err := store(ctx, q.name); err != nil {
		return fmt.Errorf("storing the counts of the queue: %w", err)
	}
	q.locked(func() { q.mu.covered = min(target, q.mu.reserved) })
	return nil
}

// release lets the stored Twice fall to the live count. REQUIRES: mu held, and no message in flight.
func (q *queue) release() { q.mu.reserved, q.mu.covered = 0, 0 }
