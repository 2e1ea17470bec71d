package queue

import (
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

func TestADiscardRemovesTheReadyAndDelayedMessagesOfOneEntry(t *testing.T) {
	m := newMeasured()
	damaged := m.Applied()
	m.applyOps(1, append(AppendEnqueue(nil, []entry.QueueID{1}, len(m.content)), m.content...))
	var fx Effects
	if err := m.Apply(m.Applied()+1, AppendSubmission(AppendBatch(nil, 1), 0, 0, AppendDiscard(nil, Damage{Index: damaged})), &fx); err != nil {
		t.Fatal(err)
	}
	if want := []Removed{{1, figures.Damaged, 5}}; !slices.Equal(fx.Removed, want) || !slices.Contains(fx.Released, damaged) {
		t.Errorf("removed %v and released %v, want %v and the entry %d", fx.Removed, fx.Released, want, damaged)
	}
	m.applyOps(2*time.Hour, AppendDue(nil, 1, 9))
	if n := restored(t, m.Machine).queues.find(1).length(); n != 1 {
		t.Errorf("the queue has %d messages, want the one of the sound entry", n)
	}
}

func TestADiscardSparesTheSoundMessages(t *testing.T) {
	m := newMeasured()
	index := m.Applied()
	refs := m.References().Of(index)
	sound := []entry.Ref{refs[1], refs[4]}
	m.applyOps(1, AppendDiscard(nil, Damage{Index: index, Sound: sound}))
	if left := restored(t, m.Machine).References().Of(index); !slices.Equal(left, sound) {
		t.Errorf("the entry has the messages %v, want %v", left, sound)
	}
}
