package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Drain implements httpserver.Source. It returns once the change is committed. The method Groups shows
// the progress of the drain.
func (s *Source) Drain(ctx context.Context, name string) error {
	return s.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) { return placement.Drain(m, name, false) })
}

// Undrain implements httpserver.Source.
func (s *Source) Undrain(ctx context.Context, name string) error {
	return s.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) { return placement.Undrain(m, name) })
}

// Remove implements httpserver.Source.
func (s *Source) Remove(ctx context.Context, name string) error {
	return s.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		if err := s.checkRemovalLoss(m, name); err != nil {
			return nil, err
		}
		return placement.Drain(m, name, true)
	})
}

// Resize implements httpserver.Source.
func (s *Source) Resize(ctx context.Context, replicas, groups int) error {
	return s.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		return placement.Resize(m, replicas, groups, s.reaches(m))
	})
}

// Place implements httpserver.Source.
func (s *Source) Place(ctx context.Context, group uint32, brokers []string) error {
	return s.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		return placement.Pin(m, entry.GroupID(group), brokers, s.reaches(m))
	})
}

// SpreadQueues implements httpserver.Source.
func (s *Source) SpreadQueues(ctx context.Context) error {
	return s.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		next := m.NextVersion()
		next.Spreading = true
		return next, nil
	})
}

// RelocateQueue implements httpserver.Source.
func (s *Source) RelocateQueue(ctx context.Context, vhost, name string, group uint32) error {
	if err := s.Serving(); err != nil {
		return err
	}
	if err := s.Metadata.Refresh(ctx); err != nil { // In a stale topology, the queue may seem to be there already.
		return fmt.Errorf("no majority of the brokers has told where the queue is: %w", err)
	}
	q, to := s.Metadata.Queue(vhost, name), entry.GroupID(group)
	switch {
	case q == nil:
		return apitypes.WithKind(amqp.KindNoQueue, apitypes.NotFound("no queue %q in vhost %q", name, vhost))
	case q.Group >= entry.Volatile:
		return apitypes.Refused("queue %q is in the memory of one broker", name)
	case !slices.Contains(slices.Collect(s.Layout.QueueGroups()), to):
		return apitypes.NotFound("%w", placement.ErrNoGroup)
	case q.Group == to && q.Next == 0:
		return nil
	case q.IsStream():
		return apitypes.Refused("queue %q is a stream, which stays in its group: place group %d on other brokers instead", name, q.Group)
	case q.Next != 0:
		return apitypes.Refused("queue %q is about to move from group %d to %d: try again in a few seconds", name, q.Group, q.Next)
	case !q.Home().IsSettled():
		return apitypes.Refused("queue %q is still moving from group %d to %d: try again when its messages have arrived, which takes at least a minute", name, q.Former, q.Group)
	}
	moved, err := s.Metadata.Relocator.RelocateQueues(ctx, []entry.QueueID{q.ID}, to)
	switch {
	case errors.Is(err, grouping.ErrNotNow):
		return apitypes.Refused("%w", err)
	case err == nil && len(moved) == 0:
		return apitypes.Refused("queue %q was not moved: another request is moving or deleting it", name)
	}
	return err
}

// OpenCluster implements httpserver.Source.
func (s *Source) OpenCluster(ctx context.Context, o apitypes.Opening) error {
	if err := s.Serving(); err != nil {
		return err
	}
	ctx, cancel := s.Life.CallContext(ctx)
	defer cancel()
	if err := s.Member.Open(ctx, o, s.Listeners.Advertised(o.Backbone)); err != nil {
		return apitypes.Refused("%w", err)
	}
	return nil
}

// reaches returns a function that reports whether the broker with a given number is reachable.
func (s *Source) reaches(m *memberlist.Members) func(number uint64) bool {
	return func(number uint64) bool {
		name := m.Member(number).Name
		return name == s.Name || s.Membership.Peers.Trusted(name)
	}
}

// changeMembers commits an operator's change of the member list. It also commits a change that seems to
// be needless, because this broker's list may be stale. The list's version reveals that, and the change
// is then tried on the current list.
func (s *Source) changeMembers(ctx context.Context, change func(*memberlist.Members) (*memberlist.Members, error)) error {
	if err := s.Serving(); err != nil {
		return err
	}
	ctx, cancel := s.Life.CallContext(ctx)
	defer cancel()
	var refusal error
	err := s.Metadata.ChangeMembers(ctx, func(m *memberlist.Members) (next *memberlist.Members, err error) {
		next, refusal = change(m)
		if next == nil {
			next = m.NextVersion()
		}
		return next, refusal
	})
	switch {
	case errors.Is(refusal, placement.ErrNoMember), errors.Is(refusal, placement.ErrNoGroup):
		return apitypes.NotFound("%w", refusal)
	case refusal != nil, errors.Is(err, metadata.ErrNoMembers):
		return apitypes.Refused("%w", err)
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("the brokers have not committed the change yet: %w", context.Cause(ctx))
	}
	return err
}

// checkRemovalLoss returns an error if removing an unreachable broker would lose groups. Such a
// removal loses each group that has a replica on that broker and lacks a majority: the group has no
// leader, and only a leader can add new replicas.
func (s *Source) checkRemovalLoss(m *memberlist.Members, name string) error {
	if name == s.Name || s.Membership.Peers.Trusted(name) {
		return nil
	}
	var groups []entry.GroupID
	for group := range s.Layout.QueueGroups() {
		if s.Layout.HasReplica(name, group) && s.Membership.Elections.LacksMajority(group) {
			groups = append(groups, group)
		}
	}
	if len(groups) == 0 || m.Named(name) == nil {
		return nil
	}
	var queues []string
	s.View(func(state *topology.State) {
		for _, q := range state.Registry().All() {
			if slices.Contains(groups, q.Group) {
				queues = append(queues, fmt.Sprintf("%q in %q", q.Name, q.Vhost))
			}
		}
	})
	const shown = 10
	would := "the queues " + strings.Join(queues[:min(len(queues), shown)], ", ")
	switch {
	case len(queues) == 0:
		would = fmt.Sprintf("the groups %v, which have no queues yet", groups)
	case len(queues) > shown:
		would += fmt.Sprintf(" and %d more", len(queues)-shown)
	}
	return fmt.Errorf("%s can't be reached, and removing it would lose %s; most of their replicas are unreachable: start that broker, or other brokers that have replicas", name, would)
}
