package queue

import (
	"bytes"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestALongQueueIsPurgedAtOnceAndFreedInSteps(t *testing.T) {
	const entries, each = 100, 1000
	s := sideWith(Settings{})
	for range entries {
		s.apply(1, bytes.Repeat(enqueueText(nil, "four", 1), each))
	}
	unacked := []entry.Range{{First: 50_001, Last: 50_003}}
	released := s.apply(1, AppendPurge(nil, 1, entries*each, unacked)).Released
	if info, _ := s.m.Queue(1); info.Messages != 3 || info.Bytes != 12 || len(released) > entries/5 {
		t.Fatalf("%d messages with %d bytes are left, and %d entries are free; want 3 with 12, and few", info.Messages, info.Bytes, len(released))
	}
	step := s.m.Free()
	if len(step) == 0 || len(step) > entries/5 {
		t.Errorf("one step has freed %d of %d entries", len(step), entries)
	}
	if info, _ := restored(t, s.m).Queue(1); info.Messages != 3 {
		t.Errorf("a checkpoint between two steps has %d messages, want 3", info.Messages)
	}
	released = slices.Concat(released, step, s.m.Free())
	slices.Sort(released)
	// The purge's own entry is free, and the unacked messages keep one.
	if n := len(slices.Compact(slices.Clone(released))); n != entries || len(released) != n || s.m.IsFreeing() {
		t.Errorf("%d entries were released %d times, want %d once", n, len(released), entries)
	}
}
