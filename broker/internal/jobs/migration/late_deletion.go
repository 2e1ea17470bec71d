package migration

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
)

// RabbitMQ deletes a federation link's queue together with its upstream. A paused broker's request to delete an
// upstream can arrive at any later time, if a proxy keeps its connection open. So a note marks the time of each
// such request. If a lost broker has left that note, a cancel gives no link back: this cluster's links then
// keep receiving the messages.

const (
	deletingNote = "deleting"
	// clearTimeout limits the commit that removes deletingNote.
	clearTimeout = 10 * time.Second
)

var errLateDeletion = errors.New("a broker was lost while it deleted a federation upstream there, and its request may still arrive")

func (s *session) deleteOldLink(ctx context.Context, l copier.Link) error {
	request := func() error { return s.old.DeleteParameter(ctx, l.Parameter) }
	if !l.IsUpstream() {
		return request()
	}
	return s.whileDeleting(ctx, request)
}

// whileDeleting keeps deletingNote for the time of a request. It never removes the note of another request.
func (s *session) whileDeleting(ctx context.Context, request func() error) error {
	if s.note(deletingNote) != "" {
		return request()
	}
	err := s.saveNote(ctx, deletingNote, "true")
	if err == nil {
		err = request()
	}
	// A cancel ends ctx, and must not find the note. The commit is needed even if the note has not arrived yet.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clearTimeout)
	defer cancel()
	return cmp.Or(err, putValues(ctx, s.counts.metadata, s.counts.fence, notePieces(deletingNote, "")))
}
