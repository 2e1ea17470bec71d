package queue

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Messages that a length limit has dropped are dead-lettered, even if the limit is removed before the
// next leader starts.
func TestMessagesStayDroppedAfterTheLimitIsRemoved(t *testing.T) {
	m := NewMachine()
	ops := AppendCreate(nil, 1, Settings{LimitsLength: true, MaxLength: 1})
	for range 3 {
		ops = append(AppendEnqueue(ops, []entry.QueueID{1}, 1), 'x')
	}
	m.applyOps(0, ops)
	m.applyOps(0, AppendConfigure(AppendDrop(nil, 1, []entry.Range{{First: 1, Last: 2}}), 1, Settings{}))
	for _, of := range []*Machine{m, restored(t, m)} {
		d := NewDispatcher(of)
		dropped := uint64(0)
		d.Removable(func(_ entry.QueueID, why Cause, ranges []entry.Range) {
			if why == MaxLength {
				dropped += entry.Count(ranges)
			}
		})
		if dropped != 2 || d.Ready(1) != 1 {
			t.Errorf("%d messages are removed and %d are ready, want 2 and 1", dropped, d.Ready(1))
		}
	}
}
