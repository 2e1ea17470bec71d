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

func (s *Source) PutPolicy(ctx context.Context, p topology.Policy) (created bool, err error) {
	if problem := topology.CheckPolicy(&p); problem != "" {
		return false, fmt.Errorf("%w: %s", httpapi.ErrInvalid, "Validation failed\n\n"+problem+"\n") // RabbitMQ uses the same text.
	}
	p.Revise(s.Metadata.FormatLevel())
	if err := topology.CheckPolicyLevel(s.Metadata.FormatLevel(), p); err != nil {
		return false, fmt.Errorf("%w: %w", httpapi.ErrRefused, err)
	}
	ops, err := topology.AppendPutPolicy(raftgroup.TakeOps(), &p)
	if err != nil {
		return false, fmt.Errorf("%w: %w", httpapi.ErrInvalid, err)
	}
	exists := slices.ContainsFunc(s.Policies(), func(old topology.Policy) bool {
		return old.Vhost == p.Vhost && old.Name == p.Name && old.Operator == p.Operator
	})
	if err = s.propose(ctx, !exists, ops, nil); err == nil {
		if without := p.WithoutEffect(); without != "" {
			s.Metadata.Logger.Warn("a policy has settings that have no effect in MirrorMQ", "policy", p.Name, "vhost", p.Vhost, "settings", without)
		}
	}
	return !exists, err
}

func (s *Source) DeletePolicy(ctx context.Context, vhost, name string, operator bool) error {
	return s.propose(ctx, false, topology.AppendDeletePolicy(raftgroup.TakeOps(), vhost, name, operator), nil)
}
