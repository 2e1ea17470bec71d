package management

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// This file handles limits, parameters and topic permissions, which release 0.1.0 can't read.

// orderNew is like order, for ops that need format level 1.
func (s *Source) orderNew(ctx context.Context, makes bool, ops []byte) error {
	if err := s.knowsNew(); err != nil {
		raftgroup.GiveOps(ops)
		return err
	}
	return s.order(ctx, makes, ops, nil)
}

func (s *Source) Limits() (limits []admin.Limits) {
	s.topology(func(state *topology.State) {
		for _, of := range state.Limited() {
			limits = append(limits, admin.Limits{Of: admin.LimitOf(of), Most: maps.Clone(state.LimitsOf(of))})
		}
	})
	return limits
}

func (s *Source) PutLimits(ctx context.Context, of admin.LimitOf, most map[string]*int64) error {
	ops, known := raftgroup.TakeOps(), true
	s.topology(func(state *topology.State) {
		there := state.LimitsOf(topology.LimitOf(of))
		for _, name := range slices.Sorted(maps.Keys(most)) {
			if value := most[name]; value != nil {
				ops = topology.AppendPutLimit(ops, topology.LimitOf(of), name, *value)
			} else if _, is := there[name]; is {
				ops = topology.AppendDeleteLimit(ops, topology.LimitOf(of), name)
			}
		}
		if _, is := state.Vhost(of.Name); !of.User {
			known = is
		} else {
			known = state.User(of.Name) != nil
		}
	})
	if len(ops) > 0 && known {
		return s.orderNew(ctx, false, ops)
	}
	raftgroup.GiveOps(ops)
	if !known {
		return admin.ErrNotFound
	}
	return nil
}

func (s *Source) Parameters() (parameters []admin.Parameter) {
	s.topology(func(state *topology.State) {
		for _, p := range state.Parameters() {
			parameters = append(parameters, admin.Parameter(p))
		}
	})
	return parameters
}

func (s *Source) CheckParameter(p admin.Parameter) error {
	if problem := topology.CheckParameter(topology.Parameter(p)); problem != "" {
		return fmt.Errorf("%w: parameter %q: %s", admin.ErrInvalid, p.Name, problem)
	}
	return s.knowsNew()
}

// knowsNew returns errOldRelease below format level 1.
func (s *Source) knowsNew() error {
	if s.Metadata.FormatLevel() < 1 {
		return errOldRelease
	}
	return nil
}

func (s *Source) PutParameter(ctx context.Context, p admin.Parameter) (created bool, err error) {
	if err := s.CheckParameter(p); err != nil {
		return false, err
	}
	exists := slices.ContainsFunc(s.Parameters(), func(old admin.Parameter) bool {
		return old.Vhost == p.Vhost && old.Component == p.Component && old.Name == p.Name
	})
	err = s.orderNew(ctx, !exists, topology.AppendPutParameter(raftgroup.TakeOps(), topology.Parameter(p)))
	if err == nil && p.Component != "" {
		s.Metadata.Logger.Warn("a parameter was stored, but has no effect in MirrorMQ", "component", p.Component, "name", p.Name, "vhost", p.Vhost)
	}
	return !exists, err
}

func (s *Source) DeleteParameter(ctx context.Context, p admin.Parameter) error {
	p.Value = ""
	return s.orderNew(ctx, false, topology.AppendPutParameter(raftgroup.TakeOps(), topology.Parameter(p)))
}

func (s *Source) TopicPermissions() (permissions []admin.TopicPermission) {
	s.topology(func(state *topology.State) {
		for _, p := range state.TopicPermissions() {
			permissions = append(permissions, admin.TopicPermission(p))
		}
	})
	return permissions
}

func (s *Source) CheckTopicPermission(p admin.TopicPermission) error {
	wanted := topology.TopicPermission(p)
	if problem := topology.CheckTopicPermission(&wanted); problem != "" {
		return fmt.Errorf("%w: %s", admin.ErrInvalid, problem)
	}
	return s.knowsNew()
}

func (s *Source) PutTopicPermission(ctx context.Context, p admin.TopicPermission) (created bool, err error) {
	if err := s.CheckTopicPermission(p); err != nil {
		return false, err
	}
	exists := slices.ContainsFunc(s.TopicPermissions(), func(old admin.TopicPermission) bool {
		return old.User == p.User && old.Vhost == p.Vhost && old.Exchange == p.Exchange
	})
	err = s.orderNew(ctx, !exists, topology.AppendPutTopicPermission(raftgroup.TakeOps(), topology.TopicPermission(p)))
	return !exists, err
}

func (s *Source) DeleteTopicPermission(ctx context.Context, user, vhost string, exchange *string) error {
	name := ""
	if exchange != nil {
		name = *exchange
	}
	return s.orderNew(ctx, false, topology.AppendDeleteTopicPermission(raftgroup.TakeOps(), user, vhost, name, exchange == nil))
}
