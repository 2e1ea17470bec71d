package queue

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A single submission may have more than maxRefusals separate ranges of refused ops. The machine
// then forgets all refusals of that submission, and the state can still be restored. A resubmission
// confirms none of its publishes, because a policy may have removed a limit meanwhile.
func TestASubmissionMayHaveMoreRefusalsThanAreRemembered(t *testing.T) {
	m := NewMachine()
	var fx Effects
	apply := func(index, seq uint64, ops []byte) []OpResult {
		t.Helper()
		must(m.Apply(index, AppendSubmission(AppendBatch(nil, 1), 5, seq, ops), &fx))
		restored(t, m)
		return fx.Results[0].Ops
	}
	ops := AppendCreate(nil, 1, Settings{LimitsLength: true, Overflow: RejectPublish})
	apply(1, 1, AppendCreate(ops, 2, Settings{}))
	ops = nil
	for range maxRefusals + 1 {
		for _, q := range []entry.QueueID{1, 2} {
			ops = append(AppendEnqueue(ops, []entry.QueueID{q}, 1), 'z')
		}
	}
	for attempt, want := range []int{maxRefusals + 1, 2 * (maxRefusals + 1)} {
		if n := len(apply(uint64(2+attempt), 2, ops)); n != want {
			t.Errorf("attempt %d has %d refusals, want %d", attempt, n, want)
		}
	}
	// Later refusals are remembered.
	few := append(AppendEnqueue(nil, []entry.QueueID{1}, 1), 'z')
	for index := uint64(4); index < 6; index++ {
		if n := len(apply(index, 3, few)); n != 1 {
			t.Errorf("%d publishes were refused in entry %d, want 1", n, index)
		}
	}
	if refused, known := m.sessions.byID[5].refused.has(3, 0); !refused || !known {
		t.Errorf("submission 3: refused %v, known %v, want both true", refused, known)
	}
}
