package topology

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// drawMove returns a random step of a queue's relocation. The queue usually exists.
func drawMove(t *rapid.T, m *model) step {
	group, next := rapid.SampledFrom([]entry.GroupID{0, 1, 2, entry.Volatile}), rapid.SampledFrom([]entry.GroupID{0, 1})
	id, from := entry.QueueID(1), Home{}
	if n := rapid.IntRange(0, 4).Draw(t, "nth queue"); n < len(m.queues) {
		id, from = m.queues[n].ID, m.queues[n].Home()
	}
	to := Home{group.Draw(t, "to"), next.Draw(t, "next"), next.Draw(t, "former")}
	return step{appendRelocateQueue(nil, id, from, to), func(m *model) Code { return m.relocateQueue(id, from, to) }}
}

func (m *model) relocateQueue(id entry.QueueID, from, to Home) Code {
	i := slices.IndexFunc(m.queues, func(q Queue) bool { return q.ID == id && q.Home() == from })
	switch {
	case i < 0:
		return Missing
	case to.Group == 0 || to.Group >= entry.Volatile || from.Group >= entry.Volatile:
		return Invalid
	}
	m.queues[i].Group, m.queues[i].Next, m.queues[i].Former = to.Group, to.Next, to.Former
	return OK
}

// A queue is relocated to another group in steps. A repeated step changes nothing.
func TestQueueRelocationStepsAreIdempotent(t *testing.T) {
	d := newDriver(t)
	before := d.queue("q")
	d.do(d.bind(Binding{Vhost: "/", Source: "amq.fanout", Destination: "q"}))
	home := before.Home()
	steps := []Home{{Group: home.Group, Next: 2}, {Group: 2, Former: home.Group}, {Group: 2}}
	for i, next := range steps {
		if r := d.do(appendRelocateQueue(nil, before.ID, home, next)); r.Code != OK || r.Queue.Home() != next || !d.fx.Changed || len(d.fx.QueuesRelocated) != 1 {
			t.Fatalf("step %d: result = %+v, want OK, the next Home and one relocated queue", i, r)
		}
		if late := d.do(appendRelocateQueue(nil, before.ID, home, next)); late.Code != Missing {
			t.Fatalf("repeating step %d: result = %+v, want Missing", i, late)
		}
		if relocating := len(d.state.Registry().Relocating()); (relocating == 1) != (i < 2) {
			t.Errorf("%d queues are relocating after step %d, want 1 before the last step and 0 after it", relocating, i)
		}
		var checkpoint strings.Builder
		testsupport.Must(t, d.state.Checkpoint(&checkpoint))
		if again, err := Restore(strings.NewReader(checkpoint.String())); err != nil || again.Queue("/", "q").Home() != next || len(again.Registry().Relocating()) != len(d.state.Registry().Relocating()) {
			t.Errorf("the state restored after step %d has a different Home or different relocating queues (error: %v)", i, err)
		}
		home = next
	}
	if before.Group == 2 {
		t.Error("the old record was modified, although readers may hold it")
	}
	if d.state.Registry().QueuesIn(2) != 1 || d.state.Registry().QueuesIn(before.Group) != 0 {
		t.Errorf("%d queues in the new group, %d in the old one, want 1 and 0", d.state.Registry().QueuesIn(2), d.state.Registry().QueuesIn(before.Group))
	}
}

// Queue.Arrival is the index of the entry that last changed the queue's group. Older releases can't
// read its checkpoint record, so that record must not exist below the format level arrivalLevel.
func TestAQueuesArrivalIsRecordedFromLevel3On(t *testing.T) {
	d := newDriver(t)
	q := d.queue("q")
	away := settledIn(q.Group + 1)
	if moved := d.do(appendRelocateQueue(nil, q.ID, q.Home(), away)).Queue; moved.Arrival != 0 {
		t.Errorf("the arrival below level 3 is %d, want 0", moved.Arrival)
	}
	d.do(AppendRaiseFormatLevel(nil, arrivalLevel))
	back := Home{Group: q.Group, Former: away.Group}
	d.do(appendRelocateQueue(nil, q.ID, away, back))
	want := d.state.Applied()
	d.do(appendRelocateQueue(nil, q.ID, back, q.Home()))
	var checkpoint strings.Builder
	testsupport.Must(t, d.state.Checkpoint(&checkpoint))
	restored, err := Restore(strings.NewReader(checkpoint.String()))
	testsupport.Must(t, err)
	if got := restored.Queue("/", "q").Arrival; got != want {
		t.Errorf("the restored arrival is %d, want %d", got, want)
	}
}
