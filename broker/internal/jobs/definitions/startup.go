package definitions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// formatTimeout is how long a starting broker waits for the format level that stores the definitions' queues.
const formatTimeout = 3 * time.Second

// ErrFile is returned when a definitions file can't be read or applied.
var ErrFile = errors.New("definitions")

// StartupConfig describes the file that a broker applies when it starts.
type StartupConfig struct {
	Path string
	File *File
	// Hash is passed on as Options.Hash, and NewUser as Options.New.
	Hash, NewUser string
}

// Load applies a file, unless the cluster has already applied it.
func (s *Store) Load(ctx context.Context, f StartupConfig) error {
	if f.File.needsStorageLevel() { // Below that level, some queues would stay in memory for good.
		brief, cancel := context.WithTimeout(ctx, formatTimeout)
		defer cancel()
		if s.Metadata.AwaitFormatLevel(brief, topology.StorageLevel) != nil && ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return s.apply(ctx, f)
}

// needsStorageLevel reports whether the file may declare a queue that is stored only from topology.StorageLevel on.
func (d *File) needsStorageLevel() bool {
	mirrors := slices.ContainsFunc(d.Policies, func(p Defined[topology.Policy]) bool { return p.Is.Definition["ha-mode"] != nil })
	return slices.ContainsFunc(d.Queues, func(q Defined[topology.Queue]) bool {
		return (q.Is.Durable && q.Is.AutoDelete) || (!q.Is.Durable && mirrors)
	})
}

// apply applies a file. If the file has the same hash as the last applied file, only the transient
// objects are applied, because a restart removes those objects.
func (s *Store) apply(ctx context.Context, f StartupConfig) error {
	d, o := f.File, Options{Hash: f.Hash, New: f.NewUser}
	if err := s.Metadata.CatchUp(ctx); err != nil {
		return err
	}
	s.Metadata.View(func(t *topology.State) {
		// If NewUser is set, apply the whole file even if another broker has just applied it: creating
		// the first user may have undone a part of the file.
		if t.Definitions() != o.Hash || f.NewUser != "" {
			return
		}
		o.Hash = ""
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
