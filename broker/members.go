package broker

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// ErrRemoved is the failure of a broker that was removed from its cluster. The broker can't restart
// with its data.
var ErrRemoved = cluster.ErrRemoved

// changeTimeout is how long a change of the members may take before it is tried again.
const changeTimeout = 5 * time.Second

// setMembers is called when the members in the local topology change. From then on, queues may be
// in new groups.
func (b *Broker) setMembers(m *topology.Members) {
	b.openGateways(m) // The gateways must exist before the layout shows the new groups.
	if b.cluster != nil {
		b.cluster.SetMembers(m)
	} else {
		b.layout.Update(m)
	}
	if b.ready.Load() {
		b.server.SetCopies(b.layout.PresentCopies())
	}
	if b.cluster != nil && !b.cluster.IsMember() {
		b.spawn(b.awaitRemoval)
	}
	b.signalMembers()
}

// awaitRemoval ends this removed broker once it has left the topology's raft group. Until then its
// vote may be needed.
func (b *Broker) awaitRemoval() {
	for base.Sleep(b.context, time.Second) == nil {
		ctx, cancel := context.WithTimeout(b.context, changeTimeout)
		member, err := b.gateways.Get(entry.Topology).HasMember(ctx, b.layout.ID())
		cancel()
		if err == nil && !member {
			b.end(b.layout.Members())
			return
		}
	}
}

// signalMembers wakes followMembers.
func (b *Broker) signalMembers() {
	select {
	case b.membersChanged <- struct{}{}:
	default:
	}
}

// errParting postpones persisting the members, which would make a removed broker unreachable after
// a restart.
var errParting = errors.New("the vote of a broker that was removed may still be needed")

// keepMembers persists the members for the next start. It keeps the old list while a removed
// broker's vote may be needed, because that broker must still be able to restart and be reached.
func (b *Broker) keepMembers() error {
	members := b.layout.Members()
	if b.cluster != nil && b.cluster.Parting() {
		return errParting
	}
	return b.copies.keepMembers(members)
}

// followMembers persists the members and aligns this broker's copies whenever the members change.
func (b *Broker) followMembers() {
	var retry <-chan time.Time
	for {
		select {
		case <-b.membersChanged:
		case <-retry:
		case <-b.context.Done():
			return
		}
		retry = nil
		kept := b.keepMembers()
		if kept != nil && !errors.Is(kept, errParting) {
			b.logger.Error("can't save the cluster's members", "err", kept)
		}
		ctx, cancel := context.WithTimeout(b.context, changeTimeout)
		err := errors.Join(kept, b.alignCopies(ctx))
		cancel()
		if err != nil {
			b.logger.Debug("a change of the members is not fully applied yet; retrying", "err", err)
			retry = time.After(time.Second)
		}
	}
}

// addAskedGroups adds queue groups to the cluster if Config.Groups is more than the cluster has.
func (b *Broker) addAskedGroups() {
	for asked := b.config.Groups; asked > b.layout.Groups(); {
		ctx, cancel := context.WithTimeout(b.context, changeTimeout)
		err := b.metadata.ChangeMembers(ctx, func(m *topology.Members) (*topology.Members, error) {
			return cluster.WithGroups(m, asked, b.cluster.Reaches), nil
		})
		cancel()
		if err != nil {
			b.logger.Debug("can't add queue groups yet; retrying", "groups", asked, "err", err)
			if base.Sleep(b.context, time.Second) != nil {
				return
			}
		}
	}
}
