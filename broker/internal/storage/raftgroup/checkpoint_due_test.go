package raftgroup

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestAGroupRestsAfterAWholeQuietPeriod(t *testing.T) {
	var r rest
	now := time.Unix(1000, 0)
	for _, step := range []struct {
		name  string
		after time.Duration
		grown int64

		isCalm, rests bool
	}{
		{"at its start", 0, 0, false, false},
		{"within a period", restTime - 1, 0, false, false},
		{"after a quiet period", 1, restBytes - 1, true, true},
		{"after a calm period", restTime, restBytes, true, false},
		{"after a busy period", restTime, calmBytes, false, false},
		{"after the next quiet period", restTime, 0, true, true},
	} {
		now = now.Add(step.after)
		r.grown += step.grown
		if isCalm, rests := r.look(now); isCalm != step.isCalm || rests != step.rests {
			t.Errorf("%s, the group is calm: %t, and rests: %t; want %t and %t", step.name, isCalm, rests, step.isCalm, step.rests)
		}
	}
}

func TestACheckpointIsDueOnceItIsWorthItsCost(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name string
		// last is the last checkpoint's size, and the state's weight at that time.
		last, weight, grown int64
		requested           bool
		due, dueAtRest      bool
	}{
		{name: "a request", grown: 1, requested: true, due: true},
		{name: "a request without growth", requested: true},
		{name: "little growth", grown: minFreedBytes - 1},
		{name: "some growth", grown: minFreedBytes, dueAtRest: true},
		{name: "much growth", grown: minCheckpointBytes, due: true, dueAtRest: true},
		{name: "a large backlog", last: 100 * mib, weight: 100 * mib, grown: 299 * mib},
		{name: "growth far beyond a backlog", last: 100 * mib, weight: 100 * mib, grown: 400 * mib, due: true, dueAtRest: true},
		{name: "a growing backlog", last: 20 * mib, weight: 200 * mib, grown: 80 * mib, due: true},
		{name: "a consumed backlog", last: 100 * mib, grown: minCheckpointBytes, due: true, dueAtRest: true},
		{name: "a purged backlog", last: 100 * mib, grown: 1, dueAtRest: true},
		{name: "no entry since the checkpoint", last: 100 * mib},
	} {
		k := NewCheckpointer(CheckpointConfig{})
		k.SetState(weighedState{weight: c.last})
		k.state, k.grown, k.requested = weighedState{weight: c.weight}, c.grown, c.requested
		if got := k.due(); got != c.due {
			t.Errorf("with %s, a checkpoint is due: %t, want %t", c.name, got, c.due)
		}
		if got := k.wouldFreeMuch(); got != c.dueAtRest {
			t.Errorf("with %s, a checkpoint is due at rest: %t, want %t", c.name, got, c.dueAtRest)
		}
	}
}

func TestASmallWeightSaysLittleAboutACheckpointsSize(t *testing.T) {
	k := &Checkpointer{state: weighedState{weight: 10}, lastWeight: 100, lastSize: 1000}
	if size := k.shrunkSize(); size < 990 {
		t.Errorf("the checkpoint is expected to shrink to %d bytes, want about 1000", size)
	}
}

func TestACheckpointWaitsWhileAMirrorMayNeedEarlierEntries(t *testing.T) {
	mirror, leader := startNode(t, 1, 2, 3), startNode(t, 1)
	for _, c := range []struct {
		name              string
		node              *replicate.Node
		beyond            uint64 // how far the checkpoint lies beyond the first entry that the node would retain
		rests, allPresent bool
		want              bool
	}{
		{"a busy mirror", mirror, 1, false, true, true},
		{"a resting mirror", mirror, 1, true, true, false},
		{"a resting mirror beside an absent broker", mirror, 1, true, false, true},
		{"a resting leader whose mirror lags", leader, 1, true, true, true},
		{"a leader whose mirrors have all", leader, 0, false, true, false},
	} {
		k := NewCheckpointer(CheckpointConfig{Node: c.node, AllPresent: func() bool { return c.allPresent }})
		k.ready = &readyCheckpoint{at: entry.Position{Index: c.node.RetainFrom() + c.beyond}}
		if got := k.mustRetain(c.rests); got != c.want {
			t.Errorf("the checkpoint of %s waits: %t, want %t", c.name, got, c.want)
		}
	}
}
