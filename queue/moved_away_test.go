package queue

import (
	"testing"
	"time"
)

// lateEnqueues has a prefix for each kind of enqueue whose sender relies on the result.
var lateEnqueues = map[string][]byte{
	"a publish":          nil,
	"a delayed publish":  AppendDelay(nil, Delay{For: time.Hour}),
	"a restored message": AppendRestored(nil, &Backlogged{}),
	"a kept dead letter": AppendKeptLetter(nil, Death{Stream: 9, Sequence: 1}, 0),
}

// expectRefusal enqueues to the queues 2 and 1, and wants neither to store the message.
func expectRefusal(t *testing.T, m *Machine, name string, prefix []byte) {
	t.Helper()
	ops := enqueueText(append([]byte{}, prefix...), "a", 2, 1)
	payload := AppendSubmission(AppendBatch(nil, 1), 5, 1, ops)
	for attempt := range 2 { // The second attempt repeats a submission whose result was lost.
		var fx Effects
		must(m.Apply(m.Applied()+1, payload, &fx))
		if got := fx.Results[0].Ops; len(got) != 1 || got[0].Code != Relocating || m.entries.references > 0 {
			t.Errorf("BROKEN PROMISE: %s gets %+v at attempt %d, and %d queues have it; want it refused as relocating",
				name, got, attempt, m.entries.references)
		}
	}
}

// The state that the new group has got lacks such a message, and Vacate would drop it.
func TestAFrozenQueueTakesNoPublish(t *testing.T) {
	for name, prefix := range lateEnqueues {
		g := sideWith(Settings{}, Settings{})
		g.apply(1, AppendFreeze(nil, 1, 10))
		expectRefusal(t, g.m, name, prefix)
	}
}

func TestAGroupRefusesPublishesToAQueueThatHasMovedAway(t *testing.T) {
	for name, prefix := range lateEnqueues {
		g := sideWith(Settings{}, Settings{})
		g.apply(1, AppendVacate(AppendFreeze(nil, 1, 10), 1, 10))
		expectRefusal(t, restored(t, g.m), name+" after a restart", prefix)
		expectRefusal(t, g.m, name, prefix)
	}
}

func TestAQueueThatHasComeBackTakesPublishesUntilItIsDeleted(t *testing.T) {
	first, second := twoGroups(Settings{}, "a")
	for hold, way := range [][2]*moveGroup{{first, second}, {second, first}} {
		epoch := 10 * uint64(hold+1)
		copies, handOver := way[0].freeze(epoch)
		way[1].submit(AppendArrived(append(copies, handOver...), 1))
		way[0].submit(AppendVacate(nil, 1, epoch))
	}
	publish := enqueueText(nil, "b", 1)
	if here, there := first.codeAt(publish), second.codeAt(publish); here != OK || there != Relocating {
		t.Errorf("a publish gets %v in the queue's group, and %v in the other; want ok and relocating", here, there)
	}
	first.check(t)
	first.submit(AppendDelete(nil, 1, false))
	if got := first.codeAt(publish); got != NoQueue {
		t.Errorf("a publish to the deleted queue gets %v, want %v", got, NoQueue)
	}
}
