package metadata

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

// deafObserver ignores the effects of an adopted checkpoint.
type deafObserver struct{ Observer }

func (deafObserver) OnTracing([]string)                {}
func (deafObserver) OnRights([]string)                 {}
func (deafObserver) OnDeleted(_, _ []string)           {}
func (deafObserver) OnQueuesDeleted([]*topology.Queue) {}

// A connection looks for relocations only when it sees a new version.
func TestACheckpointRaisesTheVersionAfterItsRelocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, leader := newLonelyStore(t), newLonelyStore(t)
		declare, err := topology.AppendDeclareQueue(nil, &topology.Queue{ID: 1, Group: 1, Vhost: "/", Name: "q", Durable: true})
		testsupport.Must(t, err)
		s.apply(declare)
		leader.apply(declare)
		leader.apply(topology.AppendSetMove(nil, 1, 0, topology.Move{To: 2}))

		s.replica.observer = deafObserver{}
		s.replica.node = new(replicate.Node) // A replica that is catching up applies no policies.
		var atFlush uint64
		s.Flushes.Spawn = func(func()) bool {
			atFlush = s.Version()
			return true
		}
		s.replica.adopt(leader.replica.mu.state)
		if s.Relocations() != 1 || s.Version() <= atFlush {
			t.Errorf("got %d relocations and version %d, want 1 and a version above %d", s.Relocations(), s.Version(), atFlush)
		}
	})
}
