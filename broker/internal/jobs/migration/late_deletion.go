package migration

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
)

// RabbitMQ deletes a federation link's queue together with its upstream. A paused broker's request to delete an
// upstream can arrive at any later time, if a proxy keeps its connection open. So a note marks the time of each
// such request, and stays unless it is answered. A cancel that finds the note gives no upstream back: this
// cluster's links then keep receiving the messages.

const (
	deletingNote = "deleting"
	// clearTimeout limits the commit that removes deletingNote.
	clearTimeout = 10 * time.Second
)

var errLateDeletion = errors.New("a request to delete a federation upstream there has had no answer, and may still arrive")

func (s *session) deleteOldLink(ctx context.Context, l copier.Link) error {
	request := func(ctx context.Context) error { return s.old.DeleteParameter(ctx, l.Parameter) }
	if !l.IsUpstream() {
		return request(ctx)
	}
	return s.whileDeleting(ctx, request)
}

// whileDeleting keeps deletingNote for the time of a request. It never removes the note of another request.
func (s *session) whileDeleting(ctx context.Context, request func(context.Context) error) error {
	if s.note(deletingNote) != "" {
		return request(ctx)
	}
	var unanswered atomic.Int32
	err := s.saveNote(ctx, deletingNote, "true")
	if err == nil {
		err = request(oldbroker.CountUnanswered(ctx, &unanswered))
	}
	if unanswered.Load() > 0 {
		return err
	}
	// A cancel ends ctx, and must not find the note. The commit is needed even if the note has not arrived yet.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clearTimeout)
	defer cancel()
	return cmp.Or(err, putValues(ctx, s.counts.metadata, s.counts.fence, notePieces(deletingNote, "")))
}
