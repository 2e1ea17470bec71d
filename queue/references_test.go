package queue

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func enqueueText(ops []byte, text string, queues ...entry.QueueID) []byte {
	return append(AppendEnqueue(ops, queues, len(text)), text...)
}

func TestAPassFindsEachWaitingMessageOfTheChangedEntries(t *testing.T) {
	s := sideWith(Settings{}, Settings{})
	var examined Examined
	expect := func(upto uint64, want ...string) {
		t.Helper()
		var got []string
		references := s.m.References()
		for refs := range references.Changed(examined, upto) {
			for _, r := range refs {
				got = append(got, s.contents[r])
			}
		}
		examined = references.Examined(upto)
		if !slices.Equal(got, want) {
			t.Errorf("the pass keeps %q, want %q", got, want)
		}
	}
	s.apply(1, enqueueText(enqueueText(enqueueText(nil, "first", 1), "shared", 1, 2), "second", 2))
	s.apply(1, enqueueText(nil, "later", 2))
	expect(s.m.applied-1, "first", "shared", "second")
	expect(s.m.applied, "later")
	expect(s.m.applied)
	s.apply(1, AppendDelete(nil, 1, false))
	expect(s.m.applied, "shared", "second")
}
