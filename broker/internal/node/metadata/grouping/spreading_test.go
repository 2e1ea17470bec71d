package grouping_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// crowd starts the Mover and the Spreader, and puts a second queue into the first one's group.
func (u *moveTest) crowd() {
	go u.mover.Run(u.t.Context())
	go u.Spreader.Spread()
	_, err := u.Relocator.RelocateQueues(u.t.Context(), []entry.QueueID{u.Declare("second").ID}, u.q.Group)
	testsupport.Must(u.t, err)
}

// spreadFor orders a spreading, and lets some time pass.
func (u *moveTest) spreadFor(d time.Duration) {
	next := u.Members().NextVersion()
	next.Spreading = true
	_, err := u.Change(u.t.Context(), topology.AppendPutMembers(nil, next))
	testsupport.Must(u.t, err)
	u.pass(d)
}

func (u *moveTest) expectSpreadingEnded(moved int) {
	u.t.Helper()
	u.View(func(s *topology.State) {
		if got := s.Registry().QueuesIn(u.to); got != moved || s.Members().Spreading {
			u.t.Errorf("%d queues have moved (still spreading: %t), want the end after %d", got, s.Members().Spreading, moved)
		}
	})
}

// outage is a value for RelocatorConfig.Missing.
type outage struct{ atomic.Bool }

func (o *outage) missing() []string {
	if o.Load() {
		return []string{"b2"}
	}
	return nil
}

// No command ends a spreading, and each attempt may disturb clients.
func TestSpreadingEndsIfTheMovesKeepBeingGivenUp(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		var afterCopying outage
		u.mover.Missing = afterCopying.missing
		u.crowd()
		afterCopying.Store(true)
		u.spreadFor(2 * time.Minute)
		u.expectSpreadingEnded(0)
		afterCopying.Store(false)
		u.spreadFor(5 * time.Second)
		u.expectSpreadingEnded(1)
	})
}

func TestSpreadingWaitsWhileNoMoveCanBegin(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		var beforeCopying outage
		u.Relocator.Missing = beforeCopying.missing
		u.crowd()
		beforeCopying.Store(true)
		u.spreadFor(2 * time.Minute)
		beforeCopying.Store(false)
		u.pass(15 * time.Second)
		u.expectSpreadingEnded(1)
	})
}
