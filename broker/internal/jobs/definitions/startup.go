package definitions

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ErrFile is returned when a definitions file can't be read or applied.
var ErrFile = errors.New("definitions")

// StartupConfig describes the file that a broker applies when it starts.
type StartupConfig struct {
	Path string
	File *File
	// Hash is passed on as Options.Hash, and NewUser as Options.New.
	Hash, NewUser string
}

// Load applies a file. If the file has the same hash as the last applied file, only the transient
// objects are applied, because a restart removes those objects.
func (s *Store) Load(ctx context.Context, f StartupConfig) error {
	d, o := f.File, Options{Hash: f.Hash, New: f.NewUser, isStartup: true}
	if err := s.Metadata.CatchUp(ctx); err != nil {
		return err
	}
	s.Metadata.View(func(t *topology.State) {
		// If NewUser is set, apply the whole file even if another broker has just applied it: creating
		// the first user may have undone a part of the file.
		if t.Definitions() != o.Hash || f.NewUser != "" {
			return
		}
		o.Hash, o.keepsOverrides = "", true
		d = d.Transient(func(vhost string) bool {
			_, there := t.Vhost(vhost)
			return there
		})
	})
	done, err := s.Import(ctx, d, o)
	if errors.Is(err, apitypes.ErrInvalid) || errors.Is(err, apitypes.ErrRefused) {
		return fmt.Errorf("%w: %s: %v", ErrFile, f.Path, err)
	}
	if err == nil && (o.Hash != "" || done.Made > 0) {
		s.Logger.Info("definitions applied", "file", f.Path, "made or changed", done.Made, "the same already", done.Kept, "passed over", len(done.Passed))
	}
	return err
}
