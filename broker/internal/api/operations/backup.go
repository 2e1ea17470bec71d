package operations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backups"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Backup implements httpserver.Source.
func (s *Source) Backup(ctx context.Context, selected topology.Selection, w io.Writer) error {
	if err := s.notServing(); err != nil {
		return err
	}
	ctx, stop := s.untilStopped(ctx)
	defer stop()
	return backupError(s.Backups.Backup(ctx, selected, w))
}

// Restore implements httpserver.Source.
func (s *Source) Restore(ctx context.Context, from io.Reader, o backups.Options) (apitypes.Restored, error) {
	if err := s.notServing(); err != nil {
		return apitypes.Restored{}, err
	}
	ctx, stop := s.untilStopped(ctx)
	defer stop()
	done, err := s.Backups.Restore(ctx, from, o)
	return done, backupError(err)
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

// backupError wraps err in apitypes.ErrInvalid if err reports a damaged backup, and in
// apitypes.ErrRefused if a conflict has stopped a restore.
func backupError(err error) error {
	damaged := backupfile.IsFault(err)
	_, conflict := errors.AsType[backups.Conflict](err)
	if errors.Is(err, backups.ErrStopped) { // Keep only the text: the cause's own status would not describe the restore.
		err = errors.New(strings.TrimPrefix(err.Error(), backups.ErrStopped.Error()+": "))
	}
	if damaged {
		return fmt.Errorf("%w: %w", apitypes.ErrInvalid, err)
	}
	if conflict {
		return fmt.Errorf("%w: %w", apitypes.ErrRefused, err)
	}
	return err
}
