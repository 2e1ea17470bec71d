package management

import (
	"context"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/topology"
)

func (s *Source) Policies() (policies []admin.Policy) {
	s.topology(func(state *topology.State) {
		for _, p := range state.Policies() {
			policies = append(policies, describePolicy(&p))
		}
	})
	return policies
}

func describePolicy(p *topology.Policy) admin.Policy {
	return admin.Policy{
		Vhost: p.Vhost, Name: p.Name, Operator: p.Operator, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Priority: p.Priority, Definition: p.Definition,
	}
}

// errOldRelease is returned for changes that release 0.1.0 can't read.
var errOldRelease = fmt.Errorf("%w: a broker of the cluster has yet to start, or is of release 0.1.0, which does not support policies, limits, parameters, topic permissions or lookaheads", admin.ErrRefused)

func topologyPolicy(p admin.Policy) topology.Policy {
	return topology.Policy{
		Vhost: p.Vhost, Name: p.Name, Operator: p.Operator, Pattern: p.Pattern, ApplyTo: p.ApplyTo, Priority: p.Priority, Definition: amqp.Table(p.Definition),
	}
}

func (s *Source) CheckPolicy(p admin.Policy) error {
	wanted := topologyPolicy(p)
	if problem := topology.CheckPolicy(&wanted); problem != "" {
		return fmt.Errorf("%w: %s", admin.ErrInvalid, "Validation failed\n\n"+problem+"\n") // RabbitMQ's words.
	}
	if s.Metadata.FormatLevel() < 1 {
		return errOldRelease
	}
	if err := topology.CheckPolicyLevel(s.Metadata.FormatLevel(), wanted); err != nil {
		return fmt.Errorf("%w: %w", admin.ErrRefused, err)
	}
	return nil
}

func (s *Source) PutPolicy(ctx context.Context, p admin.Policy) (created bool, err error) {
	if err := s.CheckPolicy(p); err != nil {
		return false, err
	}
	wanted := topologyPolicy(p)
	ops, err := topology.AppendPutPolicy(raftgroup.TakeOps(), &wanted)
	if err != nil {
		return false, fmt.Errorf("%w: %w", admin.ErrInvalid, err)
	}
	exists := slices.ContainsFunc(s.Policies(), func(old admin.Policy) bool {
		return old.Vhost == p.Vhost && old.Name == p.Name && old.Operator == p.Operator
	})
	if err = s.order(ctx, !exists, ops, nil); err == nil {
		if without := wanted.WithoutEffect(); without != "" {
			s.Metadata.Logger.Warn("a policy has settings that change nothing here", "policy", p.Name, "vhost", p.Vhost, "settings", without)
		}
	}
	return !exists, err
}

func (s *Source) DeletePolicy(ctx context.Context, vhost, name string, operator bool) error {
	if s.Metadata.FormatLevel() < 1 {
		return admin.ErrNotFound
	}
	return s.order(ctx, false, topology.AppendDeletePolicy(raftgroup.TakeOps(), vhost, name, operator), nil)
}

// policiesOf converts the policies of a queue or an exchange for package admin.
func policiesOf(a *topology.Applied) admin.Applied {
	if a == nil {
		return admin.Applied{}
	}
	return admin.Applied{Policy: a.Policy, Operator: a.Operator, Definition: a.Definition}
}
