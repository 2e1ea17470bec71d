package management

import (
	"context"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

func (s *Source) Policies() []topology.Policy { return read(s, (*topology.State).Policies) }

// errOldRelease is returned for changes that release 0.1.0 can't read.
var errOldRelease = fmt.Errorf("%w: a broker of the cluster has yet to start, or is of release 0.1.0, which does not support policies, limits, parameters, topic permissions or lookaheads", httpapi.ErrRefused)

func (s *Source) checkPolicy(p topology.Policy) error {
	if problem := topology.CheckPolicy(&p); problem != "" {
		return fmt.Errorf("%w: %s", httpapi.ErrInvalid, "Validation failed\n\n"+problem+"\n") // RabbitMQ's words.
	}
	if s.Metadata.FormatLevel() < 1 {
		return errOldRelease
	}
	if err := topology.CheckPolicyLevel(s.Metadata.FormatLevel(), p); err != nil {
		return fmt.Errorf("%w: %w", httpapi.ErrRefused, err)
	}
	return nil
}

func (s *Source) PutPolicy(ctx context.Context, p topology.Policy) (created bool, err error) {
	if err := s.checkPolicy(p); err != nil {
		return false, err
	}
	ops, err := topology.AppendPutPolicy(raftgroup.TakeOps(), &p)
	if err != nil {
		return false, fmt.Errorf("%w: %w", httpapi.ErrInvalid, err)
	}
	exists := slices.ContainsFunc(s.Policies(), func(old topology.Policy) bool {
		return old.Vhost == p.Vhost && old.Name == p.Name && old.Operator == p.Operator
	})
	if err = s.order(ctx, !exists, ops, nil); err == nil {
		if without := p.WithoutEffect(); without != "" {
			s.Metadata.Logger.Warn("a policy has settings that change nothing here", "policy", p.Name, "vhost", p.Vhost, "settings", without)
		}
	}
	return !exists, err
}

func (s *Source) DeletePolicy(ctx context.Context, vhost, name string, operator bool) error {
	if s.Metadata.FormatLevel() < 1 {
		return httpapi.ErrNotFound
	}
	return s.order(ctx, false, topology.AppendDeletePolicy(raftgroup.TakeOps(), vhost, name, operator), nil)
}
