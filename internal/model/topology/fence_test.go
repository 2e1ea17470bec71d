package topology

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// submitTo applies ops as the next entry.
func submitTo(t *testing.T, s *State, ops []byte) []OpResult {
	t.Helper()
	var fx Effects
	testsupport.Must(t, s.Apply(s.Applied()+1, AppendSubmission(AppendBatch(nil, 1), 1, s.Applied()+1, ops), &fx))
	return fx.Results[0].Ops
}

func expectFence(t *testing.T, s *State, what string, f Fence, want Code) {
	t.Helper()
	results := submitTo(t, s, AppendPutVhost(AppendFence(nil, f), Vhost{Name: what}))
	if _, written := s.Vhost(what); len(results) != 1 || results[0].Code != want || written != (want == OK) {
		t.Errorf("%s: got the results %v, and the write took effect: %t; want only the result %v", what, results, written, want)
	}
}

func TestAFenceStopsTheWritesOfAFormerEpoch(t *testing.T) {
	s := New()
	s.SetTerm(3)
	expectFence(t, s, "the leader's term", TermFence(3), OK)
	expectFence(t, s, "a former term", TermFence(2), Fenced)

	id := linkstate.LinkID{Kind: linkstate.MigrationLink, Name: "m"}
	assign := func(broker string, revoked bool) Fence {
		submitTo(t, s, AppendAssignLink(nil, id, s.Links().Assignments()[id].Number, broker, revoked))
		return LinkFence(id, s.Links().Assignments()[id].Number, broker)
	}
	first := assign("b1", false)
	expectFence(t, s, "an assigned link", first, OK)
	assign("b1", true)
	expectFence(t, s, "a link that is being given back", first, OK)
	assign("b2", false)
	expectFence(t, s, "a link at another broker", first, Fenced)
	assign("b1", false)
	expectFence(t, s, "a link that has come back", first, Fenced)

	before := s.RepairFence()
	submitTo(t, s, raiseRepairEpoch{}.append(nil))
	after := s.RepairFence()
	var checkpoint bytes.Buffer
	testsupport.Must(t, s.Checkpoint(&checkpoint))
	s, err := Restore(&checkpoint)
	testsupport.Must(t, err)
	expectFence(t, s, "before a repair", before, Fenced)
	expectFence(t, s, "after a repair", after, OK)
}

func TestAFenceSeesEachChangeOfAVhostsQueuesOnDisk(t *testing.T) {
	d := newDriver(t)
	q := d.queue("first")
	for _, c := range []struct {
		what   string
		change func()
		want   Code
	}{
		{"a queue in memory", func() { d.declare(Queue{Name: "memory", Group: entry.Volatile, Broker: "b1"}) }, OK},
		{"a restart", d.restart, OK},
		{"a new queue", func() { d.queue("second") }, Fenced},
		{"a replaced queue", func() {
			d.do(AppendDeleteQueue(nil, "/", "second", 0))
			d.queue("second")
		}, Fenced},
		{"a move", func() {
			held := Home{Group: 1, Next: 2}
			d.do(appendRelocateQueue(appendRelocateQueue(nil, q.ID, q.Home(), held), q.ID, held, Home{Group: 2, Former: 1}))
		}, Fenced},
	} {
		_, unchanged := d.state.QueuesOnDisk("/")
		c.change()
		expectCode(t, c.what, d.do(AppendPutVhost(AppendFence(nil, unchanged), Vhost{Name: "other"})), c.want)
	}
}
