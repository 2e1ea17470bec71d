package migration

import (
	"context"
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// notesTopology applies ops at once.
type notesTopology struct{ state *topology.State }

func (n notesTopology) View(f func(*topology.State)) { f(n.state) }

func (n notesTopology) Change(_ context.Context, ops []byte) ([]topology.OpResult, error) {
	index := n.state.Applied() + 1
	return nil, n.state.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops), new(topology.Effects))
}

func TestACancelGivesNoLinkBackWhileADeletionMayArrive(t *testing.T) {
	const fence = "f"
	metadata := notesTopology{topology.New()}
	_, err := metadata.Change(t.Context(), topology.AppendSwapMigration(topology.AppendPutUser(nil, topology.User{Name: "root"}), fence, "", "{}", "root"))
	testsupport.Must(t, err)
	s := &session{attempt: &links.Attempt{Config: &links.Config{Metadata: metadata}}, counts: loadCounts(metadata, fence)}
	testsupport.Must(t, s.saveNote(t.Context(), linksNote, encode(&handover{Stopping: true})))
	testsupport.Must(t, s.whileDeleting(t.Context(), func() error {
		// The broker is paused here. Its successor repeats the deletion, and then gets a cancel.
		testsupport.Must(t, s.whileDeleting(t.Context(), func() error { return nil }))
		if err := (&driver{session: s}).giveLinksBack(t.Context(), false); !errors.Is(err, errLateDeletion) {
			t.Errorf("the cancel returned %v, want %v", err, errLateDeletion)
		}
		return nil
	}))
	if note := s.note(deletingNote); note != "" {
		t.Errorf("the note is %q after the answer, want none", note)
	}
}
