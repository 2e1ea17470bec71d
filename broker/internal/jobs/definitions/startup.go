package definitions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// formatTimeout is how long a starting broker waits for all brokers to support the format level
	// that the definitions need.
	formatTimeout = 3 * time.Second
	// laterInterval is the retry interval for definitions that could not be applied yet.
	laterInterval = 5 * time.Second
)

// ErrFile is returned when a definitions file can't be read or applied.
var ErrFile = errors.New("definitions")

// StartupConfig describes the file that a broker applies when it starts.
type StartupConfig struct {
	Path string
	File *File
	// Hash is passed on as Options.Hash, and NewUser as Options.New.
	Hash, NewUser string
	// Then is an optional callback. It is called once the file is in effect, which may be after Load
	// has returned.
	Then func(context.Context) error
}

// Load applies a file, unless the cluster has already applied it. If some broker runs a release that
// is too old for the file, Load returns and the file is applied later.
func (s *Store) Load(ctx context.Context, life *lifecycle.State, f StartupConfig) error {
	level, wanted := uint64(1), uint64(1) // The file needs the first level, and waits briefly for the second.
	for _, p := range f.File.Policies {
		level = max(level, p.Is.FormatLevel())
		p.Is.Revise(topology.FormatLevel)
		wanted = max(wanted, p.Is.FormatLevel())
	}
	if f.File.hasStreams(s.DefaultQueueType) {
		level, wanted = max(level, topology.StreamLevel), max(wanted, topology.StreamLevel)
	}
	if f.File.HasLinks() { // Below LinkLevel, links are stored, but stay stopped.
		wanted = max(wanted, topology.LinkLevel)
	}
	if f.File.needsStorageLevel() { // Below that level, some queues would stay in memory for good.
		wanted = max(wanted, topology.StorageLevel)
	}
	life.SetNotReady("definitions are being applied")
	brief, cancel := context.WithTimeout(ctx, formatTimeout)
	defer cancel()
	if s.Metadata.AwaitFormatLevel(brief, wanted) != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if s.Metadata.FormatLevel() < level {
		s.Logger.Warn("definitions wait until all brokers of the cluster have started with a release that supports them", "file", f.Path)
		life.Spawn(func() { s.applyLater(life, level, f) })
		return nil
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

// hasStreams reports whether the file may declare a stream. The argument is the broker's default queue type.
func (d *File) hasStreams(standard string) bool {
	return slices.ContainsFunc(d.Queues, func(q Defined[topology.Queue]) bool {
		return standard == "stream" || topology.QueueType(q.Is.Arguments) == "stream"
	}) || slices.ContainsFunc(d.Vhosts, func(v Defined[Vhost]) bool { return v.Is.DefaultQueueType == "stream" })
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
	if err == nil && f.Then != nil {
		return f.Then(ctx)
	}
	return err
}

// applyLater applies definitions once all brokers support the given format level.
func (s *Store) applyLater(life *lifecycle.State, level uint64, f StartupConfig) {
	for s.Metadata.AwaitFormatLevel(life.Context(), level) == nil {
		ctx, cancel := life.CallContext(life.Context())
		err := s.apply(ctx, f)
		cancel()
		if err == nil {
			return
		}
		s.Logger.Error("definitions were not applied", "err", err)
		if errors.Is(err, ErrFile) || base.Sleep(life.Context(), laterInterval) != nil {
			return
		}
	}
}
