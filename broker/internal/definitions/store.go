// Package definitions makes what definitions say there is to be: vhosts, users, queues and the like, from a file as
// RabbitMQ exports it. Package internal/admin reads the format.
//
//  1. compare with what is there: plan. What can't be ends the import, and names the object.
//  2. make the new queues in their groups, where nobody finds them yet
//  3. submit all else to the topology at once: every broker applies it whole, or nothing of it
//
// What others change between the first step and the last is as if they had done it before or after. So a queue that
// somebody declares meanwhile stays as it is.
package definitions

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/admin"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

var (
	// ErrInvalid is that of definitions that can't be.
	ErrInvalid = errors.New("definitions: invalid")
	// ErrRefused is that of what can't be as things are.
	ErrRefused = errors.New("definitions: refused")
)

// Reason is what an error says behind ErrInvalid or ErrRefused.
func Reason(err error) string {
	for _, known := range []error{ErrInvalid, ErrRefused} {
		if errors.Is(err, known) {
			return strings.TrimPrefix(err.Error(), known.Error()+": ")
		}
	}
	return err.Error()
}

// Config is what the store needs of its broker.
type Config struct {
	Metadata *metadata.Store
	// Copies is how many copies each queue group has by now.
	Copies func() int
	Logger *slog.Logger
}

// Store makes what definitions say.
type Store struct{ Config }

func New(c Config) *Store { return &Store{c} }

// Options say how definitions are imported.
type Options struct {
	// By is the user who may do everything in new vhosts, "" for nobody.
	By string
	// Hash is that of a file which a broker applies at its start, to be kept. Users that are there keep their
	// passwords then.
	Hash string
	// New is a user who was made a moment ago, and has no password of his own yet.
	New string
}

// Import makes all of the definitions at once, or nothing. Errors: ErrInvalid, ErrRefused, and others, after which it
// may take effect later.
func (s *Store) Import(ctx context.Context, d *admin.Definitions, o Options) (done httpapi.Imported, err error) {
	if err := s.Metadata.Learn(ctx); err != nil {
		return done, fmt.Errorf("the topology has no leader that a majority follows: %w", err)
	}
	var p *plan
	s.Metadata.View(func(now *topology.State) { p, err = newPlan(now, d, o, s.Copies()) })
	if err != nil {
		return done, err
	}
	if p.isNew() && s.Metadata.FormatLevel() < 1 {
		return done, fmt.Errorf("%w: a broker of the cluster has yet to start, or is of release 0.1.0, which knows neither policies, limits and parameters nor topic permissions", ErrRefused)
	}
	if err := topology.CheckPolicyLevel(s.Metadata.FormatLevel(), p.policies...); err != nil {
		return done, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if !p.isEmpty() {
		results, err := s.Metadata.Import(ctx, p.queues, p.size(), p.ops)
		if err != nil {
			return done, err
		}
		if err := s.checkResults(ctx, results, o); err != nil {
			return done, err
		}
	}
	s.report(p)
	return httpapi.Imported{Made: p.made, Kept: p.kept, Passed: notNil(p.passed), Warnings: notNil(p.warnings)}, nil
}

// checkResults finds out whether others have changed something between the plan and its end. What is in a vhost that
// they have deleted, say, is gone as if they had done so after.
func (s *Store) checkResults(ctx context.Context, results []topology.OpResult, o Options) error {
	for _, r := range results {
		switch r.Code {
		case topology.InUse, topology.Refused, topology.Invalid, topology.Full:
		default:
			continue
		}
		if o.Hash != "" { // The next start is to try it again.
			if _, err := s.Metadata.Change(ctx, topology.AppendNoteDefinitions(raftgroup.TakeOps(), "")); err != nil {
				return err
			}
		}
		return fmt.Errorf("%w: %s: %s: somebody has changed it just now, and the rest took effect: import it again", ErrRefused, r.Name, r.Code)
	}
	return nil
}

func notNil(list []string) []string {
	if list == nil {
		return []string{}
	}
	return list
}

// maxReported bounds the objects that the log names.
const maxReported = 20

// report tells the log of what an operator may not expect.
func (s *Store) report(p *plan) {
	for _, kind := range []struct {
		says string
		list []string
	}{{"definitions were passed over", p.passed}, {"definitions took effect, with a difference", p.warnings}} {
		if n := len(kind.list); n > 0 {
			s.Logger.Warn(kind.says, "number", n, "which", strings.Join(kind.list[:min(n, maxReported)], "; "))
		}
	}
}
