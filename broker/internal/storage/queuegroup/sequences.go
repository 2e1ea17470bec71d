package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
)

// sequences owns the leader's knowledge of the producers' numbers that are submitted, but not applied yet. The leader
// needs it to confirm a numbered publish before its commit: see queue.Machine.MayRefuse.
//
// A watch begins with the term's first submission that has a weak ack quorum, so other groups pay nothing. Numbered
// publishes wait for their commit until the submissions from before that beginning are applied.
type sequences struct {
	loop  *raftgroup.Loop
	watch *sequenceWatch // nil until a weak quorum is used
}

type sequenceWatch struct {
	coming     queue.ComingSequences
	isComplete bool // all submissions that "coming" lacks are applied
}

// note takes each submission of a gateway, before the loop gets it.
func (s *sequences) note(m *groupmsg.Submit) {
	switch {
	case s.watch == nil && !m.IsWeak:
		return
	case s.watch == nil || s.watch.coming.IsFull():
		w := new(sequenceWatch)
		s.watch = w
		s.loop.After(func() { w.isComplete = true })
	case !s.loop.HasUnapplied():
		s.watch.coming.Reset()
	}
	s.watch.coming.Note(m.Ops)
}

// known returns the coming numbers, or nil if some may be missing.
func (s *sequences) known() *queue.ComingSequences {
	if s.watch == nil || !s.watch.isComplete {
		return nil
	}
	return &s.watch.coming
}

// follow ends the watch when this broker stops leading.
func (s *sequences) follow() { s.watch = nil }
