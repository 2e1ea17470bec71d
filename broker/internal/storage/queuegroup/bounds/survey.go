package bounds

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/backlogs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Source returns the source of the subscribers' backlogs. The log must be the group's. A survey is O(waiting messages).
func (w *Watcher) Source(log *raftgroup.MemoryLog) backlogs.Source {
	return func(ctx context.Context) backlogs.Survey {
		survey, _ := raftgroup.AskReadOnly(ctx, w.replica.Loop, func() backlogs.Survey { return w.survey(log) })
		return survey
	}
}

func (w *Watcher) survey(log *raftgroup.MemoryLog) (survey backlogs.Survey) {
	for _, bytes := range w.leaving {
		survey.Leaving += bytes
	}
	for q, b := range w.queues {
		w.recount(q, b)
	}
	byBacklog := func(a, b *subscriber) int { return cmp.Compare(a.counted, b.counted) }
	bodies := unclaimed{log: log, bytes: map[uint64]int64{}}
	for _, s := range slices.SortedFunc(maps.Values(w.subscribers), byBacklog) {
		if s.counted == 0 {
			continue
		}
		frees := w.claim(s, &bodies)
		end := func() (isFreed bool) {
			w.replica.Loop.Call(func() { w.end(s, frees) })
			return false
		}
		survey.Backlogs = append(survey.Backlogs, backlogs.Backlog{Bytes: s.counted, Frees: frees, End: end})
	}
	return survey
}

// claim returns the memory of a subscriber's queues, without the bodies that an earlier call has claimed.
func (w *Watcher) claim(s *subscriber, bodies *unclaimed) (bytes int64) {
	for q, b := range s.queues {
		if b.counted == 0 {
			continue
		}
		bytes += w.replica.State.MemoryUse(nil, q).Messages
		w.replica.State.Each(q, 0, func(m queue.Message) bool {
			bytes += bodies.claim(m.Ref)
			return true
		})
	}
	return bytes
}

// end reports a subscriber, unless it has ended since the survey. Its memory counts as leaving until its last queue
// is deleted.
func (w *Watcher) end(s *subscriber, frees int64) {
	if len(s.queues) == 0 {
		return
	}
	last := slices.Max(slices.Collect(maps.Keys(s.queues)))
	base.Put(&w.leaving, last, frees)
	w.reportExceeded(s)
}

// unclaimed counts a shared body only once: all claims to the bodies in one entry of the log can't exceed its size. That
// needs one number for each entry, and not one for each message.
type unclaimed struct {
	log   *raftgroup.MemoryLog
	bytes map[uint64]int64 // by the entry's index
}

func (u *unclaimed) claim(body entry.Ref) int64 {
	left, isKnown := u.bytes[body.Index]
	if !isKnown {
		payload, _ := u.log.Payload(body.Index)
		left = int64(len(payload))
	}
	claimed := min(left, int64(body.Size))
	u.bytes[body.Index] = left - claimed
	return claimed
}
