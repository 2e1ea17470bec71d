package gateway

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// uncommittingMachine never completes a submission, like that of a leader whose mirrors are silent.
type uncommittingMachine struct{ completingMachine }

func (uncommittingMachine) Apply(_, _ uint64, _ []byte) error { return nil }

type queuesHandler struct {
	NoHandler
	exist bool
}

func (h queuesHandler) MayRefuse([]byte) bool { return !h.exist }

func TestAWeakQuorumConfirmsNothingForADeletedQueue(t *testing.T) {
	for _, exists := range []bool{true, false} {
		l := newTestLoop(time.Now)
		l.SetMachine(uncommittingMachine{})
		srv := NewServer(l, entry.GroupID(1), func() []string { return nil })
		srv.Handle(queuesHandler{exist: exists})
		l.Round()
		s := &Session{server: srv, id: 1, state: ready}
		s.submit((&Submission{seq: 1, Quorum: replicate.QuorumLeader, weak: true}).message(nil))
		l.Round()
		if confirmed := len(s.results) > 0; confirmed != exists {
			t.Errorf("BROKEN PROMISE: the queue exists: %t; confirmed before the commit: %t", exists, confirmed)
		}
	}
}

// An earlier leader may have refused the submission, and the commit then repeats that refusal.
func TestAWeakQuorumConfirmsNoSubmissionOfAResumingSession(t *testing.T) {
	l := newTestLoop(time.Now)
	l.SetMachine(uncommittingMachine{})
	srv := NewServer(l, entry.GroupID(1), func() []string { return nil })
	srv.Handle(queuesHandler{exist: true})
	l.Round()
	s := &Session{server: srv, id: 1, state: resuming}
	s.submit((&Submission{seq: 1, Quorum: replicate.QuorumLeader, weak: true}).message(nil))
	l.Round()
	if len(s.results) > 0 {
		t.Error("BROKEN PROMISE: the submission is confirmed before its commit")
	}
}
