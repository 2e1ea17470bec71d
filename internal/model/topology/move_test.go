package topology

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// moveStep returns the op for a step of a move from group 1 to group 2, with the given epoch.
type moveStep func(q *Queue, epoch uint64) []byte

func toMove(m Move) moveStep {
	return func(q *Queue, epoch uint64) []byte { return AppendSetMove(nil, q.ID, epoch, m) }
}

func toHome(h Home) moveStep {
	return func(q *Queue, epoch uint64) []byte { return AppendRelocationStep(nil, q.ID, epoch, q.Home(), h) }
}

var moveSteps = map[string]moveStep{
	"begin":        toMove(Move{To: 2}),
	"elsewhere":    toMove(Move{To: 3}),
	"to itself":    toMove(Move{To: 1}),
	"give up":      toMove(Move{Failure: "too slow"}),
	"hand over":    toMove(Move{To: 2, HandedOver: true, Notes: "of the leader"}),
	"hold":         toHome(Home{Group: 1, Next: 2}),
	"hold for 3":   toHome(Home{Group: 1, Next: 3}),
	"cancel":       toHome(Home{Group: 1}),
	"switch early": toHome(Home{Group: 2, Former: 1}),
	"finish":       toHome(Home{Group: 2}),
}

// queueAfter returns a driver whose queue "q" has begun in group 1, and has taken some steps.
func queueAfter(t *testing.T, level uint64, steps ...string) (*driver, *Queue) {
	d := newDriver(t)
	d.do(AppendRaiseFormatLevel(nil, level))
	q := d.queue("q")
	for _, name := range steps {
		r := d.do(moveSteps[name](q, q.Epoch))
		if r.Code != OK {
			t.Fatalf("the step %q of %q is refused, want it taken", name, steps)
		}
		q = r.Queue
	}
	return d, q
}

func TestEachStateOfAMoveAllowsOnlyItsNextSteps(t *testing.T) {
	for _, c := range []struct {
		steps   []string
		allowed string
	}{
		{[]string{"begin"}, "begin, elsewhere, give up, hold, cancel"},
		{[]string{"begin", "hold"}, "begin, hand over, hold, cancel"},
		{[]string{"begin", "hold", "hold", "cancel"}, "begin, elsewhere, give up, hold, cancel"},
		// The step "begin" takes the handover back, if the new group has lost it.
		{[]string{"begin", "hold", "hand over"}, "begin, hand over, finish"},
	} {
		for name, step := range moveSteps {
			d, q := queueAfter(t, MoveLevel, c.steps...)
			d.expectCode(step(q, q.Epoch-1), Missing)
			got := d.do(step(q, q.Epoch)).Code == OK
			if want := strings.Contains(c.allowed+",", name+","); got != want {
				t.Errorf("BROKEN PROMISE: after %q, the step %q is taken: %t, want %t", c.steps, name, got, want)
			}
		}
	}
}

func TestEachStepOfAMoveSurvivesACheckpoint(t *testing.T) {
	d, q := queueAfter(t, MoveLevel)
	for _, c := range []struct {
		step        string
		move        Move
		beginsEpoch bool
	}{
		{"begin", Move{To: 2}, true},
		{"give up", Move{Failure: "too slow"}, true},
		{"begin", Move{To: 2}, true},
		{"hold", Move{To: 2}, true},
		{"hand over", Move{To: 2, HandedOver: true, Notes: "of the leader"}, false},
		{"finish", Move{}, false},
	} {
		before := q.Epoch
		q = d.do(moveSteps[c.step](q, q.Epoch)).Queue
		if q.Move != c.move || (q.Epoch > before) != c.beginsEpoch || len(d.fx.QueuesRelocated) != 1 {
			t.Fatalf("the step %+v leaves %+v in the epoch %d, which was %d", c, q.Move, q.Epoch, before)
		}
		var checkpoint strings.Builder
		testsupport.Must(t, d.state.Checkpoint(&checkpoint))
		restored, err := Restore(strings.NewReader(checkpoint.String()))
		testsupport.Must(t, err)
		for _, s := range []*State{d.state, restored} {
			got, isListed := s.QueueByID(q.ID), len(s.Registry().Relocating()) == 1
			if got.Move != q.Move || got.Home() != q.Home() || got.Epoch != q.Epoch || isListed != (c.move.To != 0) {
				t.Errorf("after the step %q, the record is %+v (listed as moving: %t), want %+v", c.step, got, isListed, q)
			}
		}
	}
}

func TestEachFormatLevelHasOneKindOfMove(t *testing.T) {
	d, q := queueAfter(t, MoveLevel)
	d.expectCode(moveSteps["hold"](q, q.Epoch), Missing)
	d, q = queueAfter(t, MoveLevel-1)
	d.expectCode(moveSteps["begin"](q, q.Epoch), Missing)
}

func TestAMoveOfAnOlderReleaseEndsBeforeANewOneBegins(t *testing.T) {
	d, q := queueAfter(t, MoveLevel-1, "hold")
	d.do(AppendRaiseFormatLevel(nil, MoveLevel))
	for _, step := range []string{"switch early", "finish"} {
		for _, to := range []entry.GroupID{2, 3} {
			d.expectCode(AppendSetMove(nil, q.ID, q.Epoch, Move{To: to}), Missing)
		}
		q = d.do(moveSteps[step](q, q.Epoch)).Queue
	}
	d.expectCode(moveSteps["elsewhere"](q, q.Epoch), OK)
}

func TestALongReasonForGivingUpIsCut(t *testing.T) {
	d, q := queueAfter(t, MoveLevel, "begin")
	q = d.do(AppendSetMove(nil, q.ID, q.Epoch, Move{Failure: strings.Repeat("x", 2*MaxMoveText)})).Queue
	if got := len(q.Move.Failure); got != MaxMoveText {
		t.Errorf("the record keeps %d bytes, want %d", got, MaxMoveText)
	}
}

func TestAQueueInMemoryEndsWithItsBrokerUntilItIsHandedOver(t *testing.T) {
	steps := []moveStep{moveSteps["begin"], toHome(Home{Group: entry.Volatile, Next: 2}), moveSteps["hand over"], moveSteps["finish"]}
	for taken, want := range []Code{OK, OK, OK, InUse, InUse} {
		d := newDriver(t)
		d.do(AppendRaiseFormatLevel(nil, StoreLevel))
		q := d.declare(Queue{Name: "q", Group: entry.Volatile, Broker: "b1", Boot: 1})
		for i, step := range steps[:taken] {
			if q = d.do(step(q, q.Epoch)).Queue; q == nil {
				t.Fatalf("step %d is refused, want it taken", i)
			}
		}
		d.restart()
		if got := d.state.QueueByID(q.ID); got.Home() != q.Home() || got.Move != q.Move || (got.Broker != "") != got.InMemory() {
			t.Errorf("after %d steps a checkpoint gives %+v, want %+v, with a broker only while it is in memory", taken, got, q)
		}
		expectCode(t, "a late deletion", d.do(AppendDeleteLostQueue(nil, q, StoreLevel)), want)
	}
}

func TestSomeQueuesStayInMemory(t *testing.T) {
	d := newDriver(t)
	d.do(AppendRaiseFormatLevel(nil, StoreLevel-1))
	d.expectCode(moveSteps["begin"](d.declare(Queue{Name: "early", Group: entry.Volatile}), 0), Invalid)
	d.do(AppendRaiseFormatLevel(nil, StoreLevel))
	d.expectCode(moveSteps["begin"](d.declare(Queue{Name: "owned", Group: entry.Volatile, Exclusive: true, Owner: "c"}), 0), Invalid)
	d.expectCode(toHome(Home{Group: entry.Volatile})(d.queue("stored"), 0), Invalid)
	q := d.declare(Queue{Name: "subscription", Group: entry.Volatile, Mirroring: Unmirrored})
	d.restart()
	if got := d.state.QueueByID(q.ID).Mirroring; got != Unmirrored {
		t.Errorf("a checkpoint gives the subscription's queue the mirroring %d, want Unmirrored", got)
	}
}

func TestAPinOutlastsAMoveAndACheckpoint(t *testing.T) {
	d, q := queueAfter(t, PinLevel, "begin")
	d.do(AppendPinQueue(nil, q.ID))
	for _, step := range []string{"hold", "hand over", "finish"} {
		q = d.do(moveSteps[step](q, q.Epoch)).Queue
	}
	var checkpoint strings.Builder
	testsupport.Must(t, d.state.Checkpoint(&checkpoint))
	restored, err := Restore(strings.NewReader(checkpoint.String()))
	testsupport.Must(t, err)
	r := restored.Registry()
	if !r.IsPinned(q.ID) || r.VhostQueuesIn(q.Vhost, 1) != 0 || r.VhostQueuesIn(q.Vhost, 2) != 1 {
		t.Errorf("the restored registry has the pins %v and the counts %v, want the queue pinned in group 2", r.pinned, r.ofVhost)
	}
	d.do(AppendUnpinQueues(nil))
	d.expectCode(AppendPinQueue(nil, q.ID+1), Missing)
	if d.state.Registry().HasPins() {
		t.Error("a queue is still pinned, want none")
	}
}
