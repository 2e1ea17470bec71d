package queue

import (
	"fmt"
	"maps"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"pgregory.net/rapid"
)

// modelMessage identifies a message among all queues.
type modelMessage struct {
	queue entry.QueueID
	id    entry.MessageID
}

// reasons returns, for each message, the reason that it must be counted under if the given proposal removes it.
func (w *dispatchModel) reasons(ops []byte) map[modelMessage]figures.Removal {
	reasons := map[modelMessage]figures.Removal{}
	for q, given := range w.given {
		w.m.Each(q, 0, func(m Message) bool {
			why := figures.Acked
			if one := given[m.ID]; len(ops) == 0 || Kind(ops[0]) != Settle {
				why = figures.Purged
			} else if one != nil && one.settling && !one.requeuing {
				why = one.why
			}
			reasons[modelMessage{q, m.ID}] = why
			return true
		})
	}
	return reasons
}

// countRemoved checks that the effects of a proposal count exactly the messages that are gone, each by
// its reason. It also counts the proposal's publishes.
func (w *dispatchModel) countRemoved(ops []byte, before map[modelMessage]figures.Removal) {
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if op.Kind == Enqueue || op.Kind == EnqueueExpiring {
			w.published[op.QueueAt(0)]++
		}
	}
	add := func(to map[entry.QueueID]figures.Removed, r Removed) {
		counts := to[r.Queue]
		counts[r.Why] += r.N
		to[r.Queue] = counts
	}
	got, want := map[entry.QueueID]figures.Removed{}, map[entry.QueueID]figures.Removed{}
	for m, why := range before {
		if _, there := w.m.Message(m.queue, m.id); !there {
			add(want, Removed{m.queue, why, 1})
		}
	}
	for _, r := range w.fx.Removed {
		add(got, r)
		add(w.removed, r)
	}
	if !maps.Equal(got, want) {
		panic(fmt.Sprintf("the effects count the removals %v, want %v", got, want))
	}
}

// checkBalance checks that what came into a queue equals what waits plus what left.
func (w *dispatchModel) checkBalance(t *rapid.T, q entry.QueueID, waiting uint64) {
	sum := waiting
	for _, n := range w.removed[q] {
		sum += n
	}
	if sum != w.published[q] {
		t.Fatalf("queue %d holds %d messages and has removed %v, want %d in all", q, waiting, w.removed[q], w.published[q])
	}
}
