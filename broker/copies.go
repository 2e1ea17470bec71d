package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// copyKeeper holds the disk and scheduling operations needed to manage copies of queue groups.
type copyKeeper struct {
	// open restores a group from the log, and run starts its loop.
	open func(entry.GroupID) error
	run  func(*raftgroup.Loop)
	// forget removes a group from the log and records its last position: see
	// replicate.Config.Promised.
	forget func(g entry.GroupID, reached entry.Position) error
	// keepMembers persists which broker has which copy, for the next start.
	keepMembers func(*topology.Members) error
}

func (b *Broker) newCopyKeeper() copyKeeper {
	return copyKeeper{
		open: b.openGroup, run: func(l *raftgroup.Loop) { go l.Run() },
		forget: func(id entry.GroupID, reached entry.Position) error {
			if err := b.promises.Keep(id, reached); err != nil {
				return err
			}
			return b.log.Forget(id)
		},
		keepMembers: func(m *topology.Members) error { return b.members.Keep(m) },
	}
}

// alignCopies opens the copies of queue groups that are newly assigned to this broker, and closes
// the copies that no longer are. The error names the copies that could not be closed. If a copy
// can't be opened, the broker fails.
func (b *Broker) alignCopies(ctx context.Context) error {
	select {
	case b.aligning <- struct{}{}:
		defer func() { <-b.aligning }()
	case <-ctx.Done():
		return ctx.Err()
	}
	var errs []error
	for id := range b.layout.QueueGroups() {
		has, wanted := b.groups.Get(id) != nil, b.layout.HasCopy(b.config.Name, id)
		switch {
		case wanted && !has:
			if err := b.openCopy(id); err != nil {
				b.fail(err)
				return err
			}
			b.logger.Info("this broker gets a copy of a queue group", "group", id, "brokers", b.layout.BrokersOf(id))
		case has && !wanted:
			if err := b.closeCopy(ctx, id); err != nil {
				errs = append(errs, fmt.Errorf("group %d: %w", id, err))
			}
		}
	}
	return errors.Join(errs...)
}

func (b *Broker) openCopy(id entry.GroupID) error {
	err := b.copies.open(id)
	if err == nil {
		b.copies.run(b.groups.Get(id).Loop())
	}
	return err
}

// closeCopy drops this broker's copy of a group after the copy has moved. This discards acked
// entries, so the group must no longer count on the copy. closeCopy therefore stops acking first,
// and then asks the leader to confirm that this broker is not a member. Otherwise it reopens the
// copy.
func (b *Broker) closeCopy(ctx context.Context, id entry.GroupID) error {
	if err := b.keepMembers(); err != nil { // Otherwise the next start would reopen the copy.
		return err
	}
	if err := b.checkRemoved(ctx, id); err != nil {
		return err
	}
	g := b.groups.Get(id)
	b.groups.Delete(id) // Bodies are read from other brokers from now on.
	g.Loop().Stop()
	g.Checkpoints().Wait()
	g.Node().Ring().Release()
	b.cluster.RemoveGroup(id)
	b.servers.Delete(id)
	err := b.checkRemoved(ctx, id)
	if err == nil {
		err = b.copies.forget(id, g.Node().Status().Last)
	}
	if err != nil { // The caller retries.
		if again := b.openCopy(id); again != nil {
			b.fail(again)
		}
		return err
	}
	b.logger.Info("this broker has given up its copy of a queue group, which is elsewhere now", "group", id, "brokers", b.layout.BrokersOf(id))
	return nil
}

// errStillMember keeps a copy open.
var errStillMember = errors.New("the group still counts on this broker's copy")

func (b *Broker) checkRemoved(ctx context.Context, id entry.GroupID) error {
	member, err := b.gateways.Get(id).HasMember(ctx, b.layout.ID())
	if member {
		err = errStillMember
	}
	return err
}
