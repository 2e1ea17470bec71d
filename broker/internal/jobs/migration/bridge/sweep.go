package bridge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// visit counts a queue on both sides, and starts or stops its worker.
func (s *session) visit(connected context.Context, q *queue) {
	q.setMode(s.bridges.mode())
	w, wanted := q.worker(), nowhere
	if q.record == nil || s.twinHasEnded(q) {
		if w != nil {
			w.halt()
		}
		return
	}
	limits := queueargs.Settings(q.record)
	q.locked(func() { q.mu.limits = limits })
	now := situation{mode: q.mode, ordered: q.ordered, workers: len(s.workers)}
	now.single = q.record.Arguments["x-single-active-consumer"] == true
	now.expiring = q.record.Argument("x-expires") != nil || q.record.Argument("x-message-ttl") != nil
	if w != nil {
		now.current, now.busy = w.direction, q.status().InFlight > 0
	}
	if time.Since(q.recentTime) < s.config.Turn {
		now.recent = q.recent
	}
	switch s.count(q, w, &now) {
	case countLate:
		return
	case countKnown:
		wanted = now.wanted()
	case countUnknown: // No direction is wanted, so a running worker halts.
	}
	blocked := ""
	if wanted == toHere {
		blocked = s.config.awaitsUpgrade(limits)
	} else if s.publisher != nil {
		blocked = s.publisher.Blocked() // A worker could not even open its channel.
	}
	switch {
	case w != nil:
		if wanted != w.direction || (wanted == toHere && w.onDemand == q.mode.drains()) {
			w.halt()
		}
	case q.haltedAt > 0 && q.haltedAt == s.deliveryLimit(q):
	case wanted == nowhere:
		q.locked(func() { q.mu.pumpProblem = "" })
	case blocked != "":
		q.locked(func() { q.mu.pumpProblem = blocked })
	case q.pumping.due():
		q.haltedAt = 0
		// A queue with a single active consumer refuses an exclusive one.
		if err := s.start(connected, q, wanted, q.ordered && !now.single); err != nil {
			s.fail(q, problemOf(err))
		}
	}
}

// twinHasEnded reports whether the old broker's queue belongs to an MQTT session that has ended. A new
// session must not get its messages.
func (s *session) twinHasEnded(q *queue) (ended bool) {
	s.config.Attempt.Config.Metadata.View(func(t *topology.State) { ended = t.Migration().HasEnded(s.config.Vhost, q.name) })
	return ended
}

// look collects the workers that have ended, and makes running workers give way to waiting ones.
func (s *session) look() {
	s.looked = time.Now()
	for w := range s.workers {
		started, stopped := w.started.Load(), w.stopped.Load()
		switch {
		case base.IsClosed(w.done):
			s.collect(w)
			continue
		case started == nil:
			continue
		case stopped != nil && w.direction == toOld && s.looked.Sub(*stopped) > s.config.MaxPause && s.publisher != nil:
			// The old broker blocks publishers. Closing the connection gives the messages back to this cluster.
			s.publisher.Close()
			s.publisher = nil
		}
		idle := s.noteProgress(w)
		quiet := w.seen > 0 && idle > s.config.Poll/10
		if s.waiting.Load() > 0 && (quiet || s.looked.Sub(*started) > s.config.Turn) {
			w.halt()
		}
	}
}

// noteProgress records whether a worker has passed messages. It returns how long the worker has been idle.
func (s *session) noteProgress(w *worker) (idle time.Duration) {
	q := w.queue
	passed, _ := w.part.Progress()
	q.mu.Lock()
	defer q.mu.Unlock()
	if passed != w.seen {
		w.seen, w.seenTime = passed, time.Now()
		q.recent, q.recentTime = w.direction, w.seenTime
		q.pumping, q.losses, q.mu.pumpProblem = retry{}, 0, ""
	}
	if w.taken != passed {
		return 0
	}
	if idle = time.Since(w.seenTime); idle > s.config.Turn {
		w.acked = passed
		q.release()
	}
	return idle
}

// collect takes over the result of a worker that has ended.
func (s *session) collect(w *worker) {
	q := w.queue
	s.noteProgress(w)
	delete(s.workers, w)
	q.locked(func() {
		q.mu.status.add(w.direction, w.seen)
		q.mu.worker, q.mu.pumpProblem = nil, ""
		q.release()
	})
	if w.failed && w.direction == toHere && w.old.Connection.IsClosed() && q.record != nil && q.record.Type == "quorum" {
		q.dead, q.died = q.dead+1, time.Now()
	}
	if w.err == nil {
		return
	}
	problem := problemOf(w.err)
	if w.spent > 0 {
		q.losses++ // A classic queue does not tell its delivery counts.
	}
	spent, limit := max(w.spent, q.losses), s.deliveryLimit(q)
	switch {
	case w.spent > 0 && limit > 0 && spent > 1 && 2*spent >= limit:
		q.haltedAt, q.halts = limit, q.halts+1
		problem = fmt.Sprintf("the bridge has stopped, because a message has used %d of its %d deliveries: "+
			"remove the cause, and then raise the queue's delivery limit on both sides. The cause: %s", spent, limit, problem)
	case errors.Is(w.err, pumps.ErrExclusiveUse):
		problem = "the bridge waits, because a client consumes from the queue where the messages are, and one of the two is exclusive"
		q.pumping.pause = min(q.pumping.pause, s.config.Turn/2) // The client may leave at any time.
	}
	s.fail(q, problem)
}

// problemOf explains an error of a worker. The bridge itself cancels a worker that has lost a connection,
// or that can't stop in time.
func problemOf(err error) string {
	if errors.Is(err, context.Canceled) {
		return "the bridge was interrupted, and tries again"
	}
	return err.Error()
}

// fail records why a queue passes no messages, and delays its next worker.
func (s *session) fail(q *queue, problem string) {
	if (q.pumping.pause == 0 && !s.old.end.Connection.IsClosed()) || q.haltedAt > 0 {
		s.config.Attempt.Config.Logger.Warn("a bridge has failed", "vhost", s.config.Vhost, "queue", q.name, "err", problem)
	}
	q.pumping.failed(s.config.Poll, s.config.MaxPause)
	q.locked(func() { q.mu.pumpProblem = problem })
}

// deliveryLimit returns the queue's limit, or 0.
func (s *session) deliveryLimit(q *queue) int64 {
	if q.record == nil {
		return 0
	}
	return s.config.DeliveryLimit(q.record)
}
