// Package definitions imports vhosts, users, queues and other objects from a definitions file as
// exported by RabbitMQ. Package broker/internal/api/httpserver parses the format. An import has three steps:
//
//  1. Compare the file with the current topology (see plan). An invalid object fails the import,
//     and the error names that object.
//  2. Create the new queues in their groups, where clients can't see them yet.
//  3. Send everything else to the topology in one submission, which is applied atomically.
//
// A concurrent change behaves as if it had happened before or after the import. For example, a
// queue that a client declares meanwhile stays unchanged.
package definitions

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Config holds a Store's dependencies on the rest of the broker.
type Config struct {
	Metadata *metadata.Store
	// HighestQuorum returns the highest number that a queue may have as its ack quorum.
	HighestQuorum func() int
	// DefaultQueueType is the default queue type of vhosts that set none. "" means classic.
	DefaultQueueType string
	Logger           *slog.Logger
}

// Store imports definitions.
type Store struct{ Config }

func New(c Config) *Store { return &Store{c} }

// Options say how definitions are imported.
type Options struct {
	// By is the name of the user who gets full access to new vhosts and who owns new links. If the
	// name is empty, users.Operator owns the links.
	By string
	// Hash is set when a broker imports a file at startup. It is the file's hash, and is stored in
	// the topology. In such an import, existing users keep their passwords.
	Hash string
	// New is the name of a user that was just created. The import may still replace that user's password.
	New string
	// SkipInvalid leaves out invalid objects, and imports the rest. Imported.LeftOut lists those objects,
	// together with the ones that Imported.Passed would list.
	SkipInvalid bool
	// DryRun returns the result of the import, but changes nothing.
	DryRun bool
	// Fence must hold when the import takes effect. Otherwise the import returns topology.ErrFenced.
	Fence topology.Fence

	queueType      string // Config.DefaultQueueType
	isStartup      bool
	keepsOverrides bool // existing queues keep their overrides, because the file was applied before
}

// Import applies the definitions atomically. After an error other than apitypes.ErrInvalid or apitypes.ErrRefused,
// the import may still take effect later.
func (s *Store) Import(ctx context.Context, d *File, o Options) (done apitypes.Imported, err error) {
	p, err := s.plan(ctx, d, o)
	if err != nil {
		return done, err
	}
	if o.DryRun {
		return p.result(), nil
	}
	if !p.isEmpty() {
		results, err := s.Metadata.Declarer.Import(ctx, p.queues, p.size(), p.ops)
		if err != nil {
			return done, err
		}
		if !s.Metadata.Holds(o.Fence) {
			return done, topology.ErrFenced
		}
		if err := s.checkResults(ctx, results, o); err != nil {
			return done, err
		}
	}
	s.report(p)
	return p.result(), s.Metadata.EnforceRoutes(ctx) // The plan leaves out the bindings that exist.
}

// Plan returns the result and the ops of an import by the given user, and changes nothing. The ops are only for a
// topology.Rehearsal, because their queues have no groups.
func (s *Store) Plan(ctx context.Context, d *File, by string) (apitypes.Imported, []byte, error) {
	p, err := s.plan(ctx, d, Options{By: by})
	if err != nil {
		return apitypes.Imported{}, nil, err
	}
	for _, q := range p.queues {
		q.ID = entry.QueueID(base.RandomID())
	}
	ops, err := p.ops()
	return p.result(), ops, err
}

func (s *Store) plan(ctx context.Context, d *File, o Options) (p *plan, err error) {
	if err := s.Metadata.CatchUp(ctx); err != nil {
		return nil, fmt.Errorf("the topology has no leader that a majority follows: %w", err)
	}
	o.queueType = s.DefaultQueueType
	s.Metadata.View(func(now *topology.State) { p, err = newPlan(now, d, o, s.HighestQuorum()) })
	return p, err
}

// checkResults returns an error if a concurrent change made an op fail. It is not an error if a vhost
// was deleted concurrently: its objects vanish as if the vhost had been deleted after the import.
func (s *Store) checkResults(ctx context.Context, results []topology.OpResult, o Options) error {
	for _, r := range results {
		switch r.Code {
		case topology.InUse, topology.Refused, topology.Invalid, topology.Full:
		default:
			continue
		}
		if o.Hash != "" { // Clear the hash, so that the next start retries the import.
			if _, err := s.Metadata.Change(ctx, topology.AppendNoteDefinitions(raftgroup.TakeOps(), "")); err != nil {
				return err
			}
		}
		return apitypes.Refused("%s: %s: it was changed during the import; everything else took effect: import the file again", r.Name, r.Code)
	}
	return nil
}

func notNil(list []string) []string {
	if list == nil {
		return []string{}
	}
	return list
}

// maxReported bounds the objects listed in one log line.
const maxReported = 20

// report logs the skipped objects and the warnings.
func (s *Store) report(p *plan) {
	var leftOut []string
	for _, one := range p.leftOut {
		leftOut = append(leftOut, one.String())
	}
	for _, kind := range []struct {
		says string
		list []string
	}{{"definitions were skipped", p.skipped}, {"definitions were left out", leftOut}, {"definitions took effect, with warnings", p.warnings}} {
		if n := len(kind.list); n > 0 {
			s.Logger.Warn(kind.says, "number", n, "objects", strings.Join(kind.list[:min(n, maxReported)], "; "))
		}
	}
}
