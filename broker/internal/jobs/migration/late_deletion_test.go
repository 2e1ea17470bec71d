package migration

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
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

func newNotingSession(t *testing.T) *session {
	const fence = "f"
	metadata := notesTopology{topology.New()}
	_, err := metadata.Change(t.Context(), topology.AppendSwapMigration(topology.AppendPutUser(nil, topology.User{Name: "root"}), fence, "", "{}", "root"))
	testsupport.Must(t, err)
	return &session{attempt: &links.Attempt{Config: &links.Config{Metadata: metadata}}, counts: loadCounts(metadata, fence)}
}

func TestADeletionStaysNotedUnlessItIsAnswered(t *testing.T) {
	for _, isAnswered := range []bool{true, false} {
		ctx, cancel := context.WithCancel(t.Context())
		api := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if !isAnswered {
				cancel()
				<-r.Context().Done()
			}
		}))
		s := newNotingSession(t)
		err := s.whileDeleting(ctx, func(ctx context.Context) error {
			request, err := http.NewRequestWithContext(ctx, http.MethodDelete, api.URL, nil)
			testsupport.Must(t, err)
			response, err := api.Client().Do(request)
			if err != nil {
				return err
			}
			return response.Body.Close()
		})
		if isNoted := s.note(deletingNote) != ""; isNoted == isAnswered {
			t.Errorf("answered: %v (%v); noted: %v, want the opposite", isAnswered, err, isNoted)
		}
		cancel()
		api.Close()
	}
}

func TestACancelGivesNoUpstreamBackWhileADeletionMayArrive(t *testing.T) {
	s := newNotingSession(t)
	testsupport.Must(t, s.saveNote(t.Context(), linksNote, encode(&handover{Stopping: true})))
	testsupport.Must(t, s.whileDeleting(t.Context(), func(context.Context) error {
		// The broker is paused here. Its successor repeats the deletion, and then gets a cancel.
		testsupport.Must(t, s.whileDeleting(t.Context(), func(context.Context) error { return nil }))
		if err := (&driver{session: s}).giveLinksBack(t.Context(), false); !errors.Is(err, errLateDeletion) {
			t.Errorf("the cancel returned %v, want %v", err, errLateDeletion)
		}
		return nil
	}))
	if note := s.note(deletingNote); note != "" {
		t.Errorf("the note is %q after the answer, want none", note)
	}
}
