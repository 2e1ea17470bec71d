package queue

import (
	"slices"
	"testing"
	"time"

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
	expect(s.m.current.index-1, "first", "shared", "second")
	expect(s.m.current.index, "later")
	expect(s.m.current.index)
	s.apply(1, AppendDelete(nil, 1, false))
	expect(s.m.current.index, "shared", "second")
}

func TestAPassFindsDelayedMessages(t *testing.T) {
	s := sideWith(Settings{})
	s.apply(1, enqueueText(AppendDelay(enqueueText(nil, "ready", 1), Delay{For: time.Hour}), "delayed", 1))
	lists := slices.Collect(s.m.References().Changed(Examined{}, s.m.current.index))
	if len(lists) != 1 || len(lists[0]) != 2 {
		t.Errorf("BROKEN PROMISE: the pass keeps %v, want both messages", lists)
	}
}

// A link's destination recognizes a repeated message by that session.
func TestAThinEntryKeepsItsSession(t *testing.T) {
	const session = 77
	payload := AppendSubmission(AppendBatch(nil, 1), session, 1, enqueueText(nil, "waiting", 1))
	keep := []entry.Ref{{Offset: uint32(len(payload) - 3), Size: 3}}
	for pass := range 2 {
		var err error
		payload, err = ThinPayload(payload, keep)
		must(err)
		d, err := entry.DirectoryOf(payload)
		must(err)
		if got := FirstSession(d.Head); got != session {
			t.Fatalf("after %d passes, the entry has the session %d, want %d", pass+1, got, session)
		}
	}
}
