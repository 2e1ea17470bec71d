package migration

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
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
	_, err := metadata.Change(t.Context(), topology.AppendSwapMigration(topology.AppendPutUser(nil, users.User{Name: "root"}), fence, "", "{}", "root"))
	testsupport.Must(t, err)
	return &session{attempt: &link.Attempt{Config: &link.Config{Metadata: metadata}}, counts: loadCounts(metadata, fence)}
}

func TestADeletionStaysNotedUnlessItIsAnswered(t *testing.T) {
	const silence = 0
	for status, wantsNote := range map[int]bool{
		http.StatusNoContent: false, http.StatusForbidden: false, http.StatusInternalServerError: false,
		http.StatusBadGateway: true, http.StatusGatewayTimeout: true, silence: true,
	} {
		ctx, cancel := context.WithCancel(t.Context())
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if status == silence {
				cancel()
				<-r.Context().Done()
				return
			}
			w.WriteHeader(status)
		}))
		old, err := oldbroker.New(apitypes.MigrationSource{API: "http://guest:guest@" + api.Listener.Addr().String()})
		testsupport.Must(t, err)
		old.SetFence(func(context.Context) error { return nil }, slog.New(slog.DiscardHandler))
		s := newNotingSession(t)
		err = s.whileDeleting(ctx, func(ctx context.Context) error {
			return old.DeleteParameter(ctx, parameters.Parameter{Component: "federation-upstream", Vhost: "/", Name: "source"})
		})
		if isNoted := s.note(deletingNote) != ""; isNoted != wantsNote {
			t.Errorf("status %d (%v): noted is %v, want %v", status, err, isNoted, wantsNote)
		}
		cancel()
		old.Close()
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
