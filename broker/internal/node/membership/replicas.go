package membership

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Replicas stores and runs this broker's replicas of queue groups.
type Replicas interface {
	// Open restores a group from the log and adds it to Config.Groups. Run starts the group's loop.
	Open(entry.GroupID) error
	Run(*raftgroup.Loop)
	// Forget removes a group from the log, and records the last position that this broker's replica had reached. The
	// group may still rely on that replica's acks. So if this broker gets a replica of the group again, it must not
	// help to elect a leader whose log ends before that position: see replicate.Config.Promised.
	Forget(g entry.GroupID, reached entry.Position) error
}

// Recoveries makes this broker's replica the only voter of a group that has lost its majority.
type Recoveries interface {
	// IsDue reports whether a recovery has chosen this broker, and the replica is not rewritten yet.
	IsDue(entry.GroupID) bool
	// TakeOver rewrites the replica. REQUIRES: it is not open.
	TakeOver(entry.GroupID) error
}

// AlignReplicas opens the replicas of queue groups that are newly placed on this broker, and closes
// the replicas that are no longer placed here. The error names the replicas that could not be closed.
// If a replica can't be opened, the broker fails.
func (m *Member) AlignReplicas(ctx context.Context) error {
	select {
	case m.aligning <- struct{}{}:
		defer func() { <-m.aligning }()
	case <-ctx.Done():
		return ctx.Err()
	}
	var errs []error
	for id := range m.Layout.QueueGroups() {
		has, wanted := m.Groups.Get(id) != nil, m.Layout.WantsReplica(id)
		switch {
		case m.Recoveries != nil && m.Recoveries.IsDue(id):
			errs = append(errs, m.takeOver(id))
		case wanted && !has:
			if err := m.openReplica(id); err != nil {
				m.Life.Fail(err)
				return err
			}
			m.Logger.Info("this broker gets a replica of a queue group", "group", id, "brokers", m.Layout.BrokersOf(id))
		case has && !wanted:
			if err := m.closeReplica(ctx, id); err != nil {
				errs = append(errs, fmt.Errorf("group %d: %w", id, err))
			}
		}
	}
	return errors.Join(errs...)
}

func (m *Member) openReplica(id entry.GroupID) error {
	err := m.Replicas.Open(id)
	if err == nil {
		m.Replicas.Run(m.Groups.Get(id).Loop())
	}
	return err
}

func (m *Member) stopReplica(g *queuegroup.Group) {
	m.Groups.Delete(g.ID()) // From now on, this broker fetches the group's message bodies from other brokers.
	g.Loop().Stop()
	g.Checkpoints().Wait()
	g.Node().Ring().Release() // Free the entries that the replica keeps in memory.
	m.Cluster.Elections.RemoveGroup(g.ID())
	m.Servers.Delete(g.ID())
}

// takeOver lets a group go on from this broker's replica. If the rewrite fails, so does the broker, and its next start
// tries again.
func (m *Member) takeOver(id entry.GroupID) error {
	// With the old member list on disk, the next start would trust the brokers that the recovery has given up.
	if err := m.persistMembers(); err != nil {
		return err
	}
	if g := m.Groups.Get(id); g != nil {
		m.stopReplica(g)
	}
	err := m.Recoveries.TakeOver(id)
	if err == nil {
		err = m.openReplica(id)
	}
	if err != nil {
		m.Life.Fail(fmt.Errorf("the recovery of group %d: %w", id, err))
		return err
	}
	m.Logger.Warn("a group that has lost its majority goes on from this broker", "group", id)
	return nil
}

// closeReplica drops this broker's replica of a group after another broker has taken the replica over. Dropping the
// replica discards entries that this broker has acked, so the group must no longer depend on it. closeReplica
// therefore asks the leader twice to confirm that this broker is not a member: before it stops the replica, and
// again afterwards, when the replica can ack nothing more. Without the second confirmation, closeReplica reopens
// the replica.
func (m *Member) closeReplica(ctx context.Context, id entry.GroupID) error {
	if err := m.persistMembers(); err != nil { // If the old member list stayed on disk, the next start would reopen the replica.
		return err
	}
	if err := m.checkRemoved(ctx, id); err != nil {
		return err
	}
	g := m.Groups.Get(id)
	m.stopReplica(g)
	err := m.checkRemoved(ctx, id)
	if err == nil {
		err = m.Replicas.Forget(id, g.Node().Status().Last)
	}
	if err != nil { // The caller retries.
		if again := m.openReplica(id); again != nil {
			m.Life.Fail(again)
		}
		return err
	}
	m.Logger.Info("this broker has given up its replica of a queue group, which is elsewhere now", "group", id, "brokers", m.Layout.BrokersOf(id))
	return nil
}

// errStillMember means that a replica must stay open.
var errStillMember = errors.New("the group still counts on this broker's replica")

// checkRemoved returns nil if the group's leader confirms that this broker is no member of the group.
func (m *Member) checkRemoved(ctx context.Context, id entry.GroupID) error {
	member, err := m.Gateways.Get(id).Requests.HasMember(ctx, m.Layout.ID())
	if member {
		err = errStillMember
	}
	return err
}
