package raftgroup

import (
	"errors"
	"slices"
	"testing"
)

func TestUrgentCallWaitsAtMostOneRound(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	var done []int
	for i := range maxCalls + 2 {
		u.Call(func() { done = append(done, i) })
	}
	u.CallUrgent(func() { done = append(done, -1) })
	u.consensus.calls = nil
	if !u.Round() || len(done) != 1+maxCalls || done[0] != -1 {
		t.Fatalf("the first round ran %d calls, starting with %v; want %d, starting with the urgent call (-1)", len(done), done[0], 1+maxCalls)
	}
	if !slices.Equal(u.consensus.calls, []string{"advance"}) {
		t.Fatalf("the consensus got the calls %v, want [advance]", u.consensus.calls)
	}
	u.Call(func() { done = append(done, maxCalls+2) })
	u.CallUrgent(func() { done = append(done, -2) })
	for u.Round() {
	}
	want := []int{-2, maxCalls, maxCalls + 1, maxCalls + 2}
	if got := done[1+maxCalls:]; !slices.Equal(got, want) {
		t.Fatalf("the later calls are %v, want %v", got, want)
	}
}

func TestALoopThatEndsRunsAllCalls(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	done := 0
	for range maxCalls + 2 {
		u.Call(func() { done++ })
	}
	u.Round()
	u.Call(func() { done++ })
	u.CallUrgent(func() { done++ })
	u.End(errors.New("the disk is gone"))
	if want := maxCalls + 4; done != want {
		t.Fatalf("%d calls ran, want %d", done, want)
	}
	if u.Call(func() {}) || u.CallUrgent(func() {}) {
		t.Fatal("an ended loop accepted a call")
	}
}
