package leaders

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// firstEntries is a fake log whose entries all have term 1.
type firstEntries struct {
	replicate.Log
	last uint64
}

func (l firstEntries) Bounds(entry.GroupID) (floor, last entry.Position) {
	return floor, entry.Position{Term: min(l.last, 1), Index: l.last}
}

func (firstEntries) Term(entry.GroupID, uint64) (uint64, error) { return 1, nil }

func (firstEntries) HardState(entry.GroupID) (none replicate.HardState, ok bool) { return none, false }

// At the start of the group's log, b1 is the only voter. b1 dropped its replica at entry 100.
func TestFormerSoleVoterRegainsItsCopyAsALearner(t *testing.T) {
	b1 := newBroker(t, "b1", "b1", "b2", "b3")
	for _, received := range []uint64{0, 1, 99, 100, 200} {
		node, err := replicate.New(replicate.Config{
			Group: 1, ID: b1.Layout.ID(), Voters: []uint64{b1.Layout.ID()}, Promised: entry.Position{Term: 1, Index: 100},
			Log: firstEntries{last: received}, Notify: func(replicate.Completion) {}, Logger: b1.Logger,
		})
		if err != nil {
			t.Fatal(err)
		}
		e := &election{Config: &b1.Config, group: 1, node: node}
		if got := e.voterNames(node.Members()); !slices.Equal(got, []string{"b2", "b3"}) {
			t.Errorf("with %d entries received and none applied, the voters are %q, want b2 and b3", received, got)
		}
	}
}
