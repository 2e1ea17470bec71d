package raftgroup

import (
	"slices"
	"testing"
)

// The leader asks the mirrors to confirm its leadership once per round of its loop. It answers the
// reads in order.
func TestReadsOfARoundShareAReadIndex(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	var told []int
	for i := range 3 {
		u.AfterReadIndex(func() { told = append(told, i) })
	}
	u.Round()
	u.AfterReadIndex(func() { told = append(told, 3) })
	u.Round()
	if u.reads.round != 2 || len(told) > 0 {
		t.Errorf("got %d ReadIndex rounds and the answers %v, want 2 and none", u.reads.round, told)
	}
	u.consensus.readConfirmed = 2
	u.Round()
	if !slices.Equal(told, []int{0, 1, 2, 3}) || len(u.reads.waiting) > 0 {
		t.Errorf("the answers are %v and %d reads wait, want [0 1 2 3] and none", told, len(u.reads.waiting))
	}
}
