package operations

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// This file handles limits, parameters and topic permissions.

func (s *Source) Limits() map[topology.LimitOf]apitypes.Limits {
	limits := make(map[topology.LimitOf]apitypes.Limits)
	s.topology(func(state *topology.State) {
		for _, of := range state.Limited() {
			limits[of] = apitypes.Limits(maps.Clone(state.LimitsOf(of)))
		}
	})
	return limits
}

func (s *Source) PutLimits(ctx context.Context, of topology.LimitOf, most map[string]*int64) error {
	ops, known := raftgroup.TakeOps(), true
	s.topology(func(state *topology.State) {
		there := state.LimitsOf(of)
		for _, name := range slices.Sorted(maps.Keys(most)) {
			if value := most[name]; value != nil {
				ops = topology.AppendPutLimit(ops, of, name, *value)
			} else if _, is := there[name]; is {
				ops = topology.AppendDeleteLimit(ops, of, name)
			}
		}
		if _, is := state.Vhost(of.Name); !of.User {
			known = is
		} else {
			known = state.User(of.Name) != nil
		}
	})
	if len(ops) > 0 && known {
		return s.propose(ctx, false, ops, nil)
	}
	raftgroup.GiveOps(ops)
	if !known {
		return apitypes.ErrNotFound
	}
	return nil
}

func (s *Source) Parameters() []topology.Parameter { return read(s, (*topology.State).Parameters) }

func (s *Source) PutParameter(ctx context.Context, p topology.Parameter) (created bool, err error) {
	if problem := topology.CheckParameter(p); problem != "" {
		return false, fmt.Errorf("%w: parameter %q: %s", apitypes.ErrInvalid, p.Name, problem)
	}
	exists := slices.ContainsFunc(s.Parameters(), func(old topology.Parameter) bool {
		return old.Vhost == p.Vhost && old.Component == p.Component && old.Name == p.Name
	})
	var level uint64 // The format level matters only if the parameter has an owner.
	if p.Owner != "" {
		level = s.awaitLinkLevel(ctx)
	}
	err = s.propose(ctx, !exists, topology.AppendPutOwnedParameter(raftgroup.TakeOps(), p, level), nil)
	switch {
	case err != nil:
	case p.Owner != "" && level < topology.LinkLevel:
		s.Metadata.Logger.Warn("a link was stored, but stays stopped until an administrator restarts it", "component", p.Component, "name", p.Name, "vhost", p.Vhost, "reason", links.ErrOldBrokers)
	case p.Owner == "" && p.Component != "":
		s.Metadata.Logger.Warn("a parameter was stored, but has no effect in MirrorMQ", "component", p.Component, "name", p.Name, "vhost", p.Vhost)
	}
	return !exists, err
}

func (s *Source) DeleteParameter(ctx context.Context, p topology.Parameter) error {
	p.Value = ""
	return s.propose(ctx, false, topology.AppendPutParameter(raftgroup.TakeOps(), p), nil)
}

func (s *Source) TopicPermissions() []topology.TopicPermission {
	return read(s, (*topology.State).TopicPermissions)
}

func (s *Source) PutTopicPermission(ctx context.Context, p topology.TopicPermission) (created bool, err error) {
	if problem := topology.CheckTopicPermission(&p); problem != "" {
		return false, fmt.Errorf("%w: %s", apitypes.ErrInvalid, problem)
	}
	exists := slices.ContainsFunc(s.TopicPermissions(), func(old topology.TopicPermission) bool {
		return old.User == p.User && old.Vhost == p.Vhost && old.Exchange == p.Exchange
	})
	err = s.propose(ctx, !exists, topology.AppendPutTopicPermission(raftgroup.TakeOps(), p), nil)
	return !exists, err
}

func (s *Source) DeleteTopicPermission(ctx context.Context, user, vhost string, exchange *string) error {
	name := ""
	if exchange != nil {
		name = *exchange
	}
	return s.propose(ctx, false, topology.AppendDeleteTopicPermission(raftgroup.TakeOps(), user, vhost, name, exchange == nil), nil)
}
