package survivor

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// The replica has missed that queue 1 has moved to group 2, and that queue 2 was declared.
func TestATakeoverGivesAGroupTheQueuesOfTheTopology(t *testing.T) {
	for _, isOtherIntact := range []bool{true, false} {
		b := newLostBroker(t, "q", queue.Settings{})
		testsupport.Must(t, Takeover{
			Data: b.directory(), Log: b.log, Group: 1, Voter: 7, Begins: entry.Position{Term: 9, Index: 100},
			Queues:      []*topology.Queue{{ID: 1, Group: 2, Name: "moved"}, {ID: 2, Group: 1, Name: "new"}},
			FormatLevel: topology.FormatLevel, IsIntact: func(entry.GroupID) bool { return isOtherIntact },
		}.Run())
		state, _, err := raftgroup.Restore(b.log, 1, queue.NewMachine, queue.Restore)
		testsupport.Must(t, err)
		_, hasMoved := state.Queue(1)
		if _, hasNew := state.Queue(2); !hasNew || hasMoved == isOtherIntact {
			t.Errorf("the group has the queues %v, want the new one, and the moved one only if its group may lack it (intact: %v)", state.Queues(), isOtherIntact)
		}
	}
}
