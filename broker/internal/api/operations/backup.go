package operations

import (
	"context"
	"errors"
	"io"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backups"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Backup implements httpserver.Source.
func (s *Source) Backup(ctx context.Context, selected topology.Selection, w io.Writer) error {
	if err := s.notServing(); err != nil {
		return err
	}
	ctx, stop := s.untilStopped(ctx)
	defer stop()
	return s.Backups.Backup(ctx, selected, w)
}

// Restore implements httpserver.Source.
func (s *Source) Restore(ctx context.Context, from io.Reader, o backups.Options) (apitypes.Restored, error) {
	if err := s.notServing(); err != nil {
		return apitypes.Restored{}, err
	}
	ctx, stop := s.untilStopped(ctx)
	defer stop()
	return s.Backups.Restore(ctx, from, o)
}

var errStopping = errors.New("the broker stops")

// untilStopped returns a context that also ends when the broker stops.
func (s *Source) untilStopped(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.Life.Context(), func() { cancel(errStopping) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}
