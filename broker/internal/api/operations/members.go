package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/node/recovery"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/replicate"
)

// ClusterAdmin owns an operator's changes to the cluster: its members, its sites, and the places of groups and queues.
type ClusterAdmin struct {
	broker    brokerState
	name      string // this broker's
	life      *lifecycle.State
	listeners *listeners.Set

	// The method open sets these fields.
	layout   *placement.Layout
	gateways *base.Table[entry.GroupID, *gateway.Client]
	metadata *metadata.Store
	cluster  *cluster.Cluster
	member   *membership.Member
	site     *standby.Site
	recovery *recovery.Service
}

func (a *ClusterAdmin) open(c Components) {
	a.layout, a.gateways, a.metadata = c.Layout, c.Gateways, c.Metadata
	a.cluster, a.member, a.site, a.recovery = c.Membership, c.Member, c.Site, c.Recovery
}

// Drain implements httpserver.ClusterAdmin. It returns once the change is committed. Source.Groups shows
// the progress of the drain.
func (a *ClusterAdmin) Drain(ctx context.Context, name string) error {
	return a.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) { return placement.Drain(m, name, false) })
}

// Undrain implements httpserver.ClusterAdmin.
func (a *ClusterAdmin) Undrain(ctx context.Context, name string) error {
	return a.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) { return placement.Undrain(m, name) })
}

// Remove implements httpserver.ClusterAdmin.
func (a *ClusterAdmin) Remove(ctx context.Context, name string) error {
	err := a.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		if err := a.checkRemovalLoss(m, name); err != nil {
			return nil, err
		}
		return placement.Drain(m, name, true)
	})
	if apitypes.KindOf(err) == apitypes.KindNoMajority {
		return fmt.Errorf("%w; start those brokers; %s", err, wayOut(a.layout.Members()))
	}
	return err
}

// Resize implements httpserver.ClusterAdmin.
func (a *ClusterAdmin) Resize(ctx context.Context, replicas, groups int) error {
	return a.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		return placement.Resize(m, replicas, groups, a.reaches(m))
	})
}

// Place implements httpserver.ClusterAdmin.
func (a *ClusterAdmin) Place(ctx context.Context, group uint32, brokers []string) error {
	return a.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		return placement.Pin(m, entry.GroupID(group), brokers, a.reaches(m))
	})
}

// SpreadQueues implements httpserver.ClusterAdmin.
func (a *ClusterAdmin) SpreadQueues(ctx context.Context) error {
	return a.changeMembers(ctx, func(m *memberlist.Members) (*memberlist.Members, error) {
		if a.metadata.FormatLevel() < topology.PinLevel {
			return nil, errors.New("the brokers can't measure their load until all are upgraded")
		}
		next := m.NextVersion()
		next.Spreading = true
		return next, nil
	})
}

// RelocateQueue implements httpserver.ClusterAdmin.
func (a *ClusterAdmin) RelocateQueue(ctx context.Context, vhost, name string, group uint32) error {
	if err := a.broker.Serving(); err != nil {
		return err
	}
	if err := a.metadata.Refresh(ctx); err != nil { // In a stale topology, the queue may seem to be there already.
		return fmt.Errorf("no majority of the brokers has told where the queue is: %w", err)
	}
	q, to := a.metadata.Queue(vhost, name), entry.GroupID(group)
	switch {
	case q == nil:
		return apitypes.WithKind(amqp.KindNoQueue, apitypes.NotFound("no queue %q in vhost %q", name, vhost))
	case q.Group >= entry.Volatile:
		return apitypes.Refused("queue %q is in the memory of one broker", name)
	case !slices.Contains(slices.Collect(a.layout.QueueGroups()), to):
		return apitypes.NotFound("%w", placement.ErrNoGroup)
	case q.Group == to && q.Next == 0 && q.Move.To != 0:
		defer a.metadata.Relocator.Pin(ctx, q.ID)
		return refusedForNow(a.metadata.Relocator.KeepQueue(ctx, q))
	case q.Group == to && q.Next == 0:
		a.metadata.Relocator.Pin(ctx, q.ID)
		return nil
	case q.IsStream():
		return apitypes.Refused("queue %q is a stream, which stays in its group: place group %d on other brokers instead", name, q.Group)
	case q.Move.To == to: // The request waits for the move that is under way.
	case q.Next != 0:
		return apitypes.Refused("queue %q is about to move from group %d to %d: try again in a few seconds", name, q.Group, q.Next)
	case q.Move.To != 0:
		return apitypes.Refused("queue %q is being copied to group %d: wait for that, or cancel it by moving the queue to its present group, %d", name, q.Move.To, q.Group)
	case q.IsMoving():
		return apitypes.Refused("queue %q is still moving from group %d to %d: try again when its messages have arrived", name, q.Former, q.Group)
	}
	moved, err := a.metadata.Relocator.RelocateQueues(ctx, []entry.QueueID{q.ID}, to)
	if len(moved) > 0 || errors.Is(err, grouping.ErrUnderWay) {
		a.metadata.Relocator.Pin(ctx, q.ID)
	}
	switch {
	case err != nil && a.broker.Serving() != nil: // The broker has begun to stop.
		return a.broker.Serving()
	case errors.Is(err, grouping.ErrUnderWay):
		return apitypes.ErrStillCopying
	case err == nil && len(moved) == 0:
		return apitypes.Refused("queue %q was not moved: another request has moved or deleted it, or is doing so", name)
	}
	return refusedForNow(err)
}

func refusedForNow(err error) error {
	if errors.Is(err, grouping.ErrNotNow) {
		return apitypes.Refused("%w", err)
	}
	return err
}

// OpenCluster implements httpserver.ClusterAdmin.
func (a *ClusterAdmin) OpenCluster(ctx context.Context, o apitypes.Opening) error {
	if err := a.broker.Serving(); err != nil {
		return err
	}
	ctx, cancel := a.life.CallContext(ctx)
	defer cancel()
	if err := a.member.Open(ctx, o, a.listeners.Advertised(o.Backbone)); err != nil {
		return apitypes.Refused("%w", err)
	}
	return nil
}

// reaches returns a function that reports whether the broker with a given number is reachable, and not stalled.
func (a *ClusterAdmin) reaches(m *memberlist.Members) func(number uint64) bool {
	return func(number uint64) bool {
		name := m.Member(number).Name
		return (name == a.name || a.cluster.Peers.Trusted(name)) && !a.cluster.Health.IsStalled(name)
	}
}

// changeMembers commits an operator's change of the member list. It also commits a change that seems to
// be needless, because this broker's list may be stale. The list's version reveals that, and the change
// is then tried on the current list.
func (a *ClusterAdmin) changeMembers(ctx context.Context, change func(*memberlist.Members) (*memberlist.Members, error)) error {
	if err := a.broker.Serving(); err != nil {
		return err
	}
	ctx, cancel := a.life.CallContext(ctx)
	defer cancel()
	var refusal error
	err := a.metadata.ChangeMembers(ctx, func(m *memberlist.Members) (next *memberlist.Members, err error) {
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
func (a *ClusterAdmin) checkRemovalLoss(m *memberlist.Members, name string) error {
	if name == a.name || a.cluster.Peers.Trusted(name) {
		return nil
	}
	var groups []entry.GroupID
	for group := range a.layout.QueueGroups() {
		if a.layout.HasReplica(name, group) && a.cluster.Elections.LacksMajority(group) {
			groups = append(groups, group)
		}
	}
	if len(groups) == 0 || m.Named(name) == nil {
		return nil
	}
	var queues []string
	a.broker.View(func(state *topology.State) {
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
	return fmt.Errorf("%s can't be reached, and removing it would lose %s; most of their replicas are unreachable: start that broker, or other brokers that have replicas; %s",
		name, would, wayOut(m))
}

// wayOut says what an operator can do if unreachable brokers are gone, and no removal is possible without them.
func wayOut(m *memberlist.Members) string {
	const recovery = "continue from a survivor with mirrormq recover"
	hasStandby := slices.ContainsFunc(m.Brokers, func(b memberlist.Member) bool { return b.State == memberlist.Standby })
	if hasStandby && !m.IsSwitching() {
		return "if they are lost for good, run mirrormq promote --abandon-site at a standby; if no standby is left, " + recovery
	}
	return "if they are lost for good, " + recovery
}

// Replace implements httpserver.ClusterAdmin. It waits until the new broker has joined each of its groups,
// except for groups that the local broker doesn't know. Replace does not wait for the data to be copied.
func (a *ClusterAdmin) Replace(ctx context.Context, name string) error {
	if err := a.broker.Serving(); err != nil {
		return err
	}
	if name == a.name || !slices.Contains(a.layout.Names(), name) {
		return apitypes.NotFound("there is no other broker %q", name)
	}
	c := a.cluster
	id := c.Peers.Incarnation(name)
	switch {
	case id == 0:
		return apitypes.Refused("%s can't be reached: start it first, with an empty data directory; "+
			"if it has just started, try again once mirrormq status shows it WITHOUT ITS DATA", name)
	case !placement.IsReplacement(id) && c.Peers.Trusted(name):
		return apitypes.Refused("%s still has its data and is an active member", name)
	case !placement.IsReplacement(id):
		return apitypes.Refused("%s has data of its own, or has only just started", name)
	}
	for g := range a.gateways.All() {
		if g >= entry.Volatile || !a.layout.HasReplica(name, g) || a.recovery.HasLeader(g) {
			continue
		}
		if lost := a.recovery.Advise(ctx); lost != nil {
			return apitypes.Refused("%s", lost.Advice)
		}
		return apitypes.Refused("group %d, which %s had a replica of, has no leader: start the brokers with its other replicas, and try again", g, name)
	}
	c.Replacements.Replace(name, id)
	if err := c.Elections.AwaitMembers(ctx, name, func(m replicate.Members) bool { return m.Has(id) }); err != nil {
		return fmt.Errorf("%s is not a member yet: a majority of the brokers must be reachable: %w", name, err)
	}
	return nil
}

// Recover implements httpserver.ClusterAdmin. It works before the broker is ready, which it may never become while a
// group has no leader.
func (a *ClusterAdmin) Recover(ctx context.Context, request apitypes.RecoverRequest) (*apitypes.Recovery, error) {
	if err := a.broker.Opened(); err != nil {
		return nil, err
	}
	return a.recovery.Recover(ctx, request)
}
