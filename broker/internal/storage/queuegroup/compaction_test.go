package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/thinning"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// watchedBodies records what a group gives up.
type watchedBodies struct {
	replica.Bodies
	released, retained bool
}

func (b *watchedBodies) Release([]uint64)         { b.released = true }
func (b *watchedBodies) Retain(func(uint64) bool) { b.retained = true }

func TestAStandbyKeepsTheBodiesOfItsSavedState(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	bodies := &watchedBodies{Bodies: u.Replica.Bodies}
	u.Replica.Bodies = bodies
	for _, isSaved := range []bool{true, false} {
		u.compaction.hasSavedState = func() bool { return isSaved }
		u.publish(1)
		u.peers[0].settle(false, 1)
		u.run()
		u.Installed()
		if bodies.released == isSaved || bodies.retained == isSaved {
			t.Errorf("BROKEN PROMISE: with a saved state: %v, the group frees bodies: %+v", isSaved, *bodies)
		}
	}
}

func TestNoPassBeginsWhileSomebodyNeedsMessagesThatHaveLeft(t *testing.T) {
	for reader, setNeed := range map[string]func(u *leaderUnderTest, needs bool){
		"a trace":   func(u *leaderUnderTest, needs bool) { u.tracer.examining = needs },
		"a standby": func(u *leaderUnderTest, needs bool) { u.compaction.hasSavedState = func() bool { return needs } },
	} {
		u := newLeaderUnderTest(t, "b1")
		raise := topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, 1, topology.AppendRaiseFormatLevel(nil, topology.FormatLevel))
		testsupport.Must(t, u.broker.topology.Apply(1, raise, new(topology.Effects)))
		u.publish(1)
		begun := false
		u.compaction.thinner = thinning.New(thinning.Config{Spawn: func(func()) bool {
			begun = true
			return true
		}})
		for _, needs := range []bool{true, false} {
			setNeed(u, needs)
			u.run()
			if begun == needs {
				t.Errorf("BROKEN PROMISE: %s needs messages that have left: %v, and a pass begins: %v", reader, needs, begun)
			}
		}
	}
}
