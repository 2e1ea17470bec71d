package metadata

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// rebalancedTimeout is the timeout for recording in the topology that a group is rebalanced.
const rebalancedTimeout = time.Second

// Members returns the cluster's member list, or nil in the first moments of a new cluster.
func (m *Store) Members() (members *memberlist.Members) {
	m.View(func(s *topology.State) { members = s.Members() })
	return members
}

// ErrNoMembers is returned while the topology has no member list.
var ErrNoMembers = errors.New("the cluster's members can't be changed before its first start is complete")

// ChangeMembers replaces the member list with the result of the function change. If the list was
// updated concurrently, change is called again. If change returns a nil list or an error,
// ChangeMembers leaves the member list alone and returns that error, if any.
func (m *Store) ChangeMembers(ctx context.Context, change func(*memberlist.Members) (*memberlist.Members, error)) error {
	for {
		known := m.Members()
		if known == nil {
			return ErrNoMembers
		}
		next, err := change(known)
		if err != nil || next == nil {
			return err
		}
		results, err := m.Change(ctx, topology.AppendPutMembers(raftgroup.TakeOps(), next))
		if err != nil {
			return err
		}
		if results[0].Code == topology.Invalid {
			return errors.New("the new list of cluster members is invalid")
		}
		if results[0].Code == topology.OK {
			return nil
		}
		// Another update was applied first. Retry with the current member list.
	}
}

// Rebalanced records that a queue group, which this broker leads, now has its replicas on the brokers
// assigned to it. The argument "at" holds the numbers of those brokers.
func (m *Store) Rebalanced(g entry.GroupID, at []uint64) {
	m.Spawn(func() {
		ctx, cancel := context.WithTimeout(m.Context, rebalancedTimeout)
		defer cancel()
		err := m.ChangeMembers(ctx, func(known *memberlist.Members) (*memberlist.Members, error) {
			// The field Before lists the group's previous brokers until the rebalancing has ended. Change nothing if
			// that end is already recorded, or if the group was assigned to other brokers meanwhile.
			if p := known.Groups[g]; len(p.Before) == 0 || !slices.Equal(p.Brokers, at) {
				return nil, nil
			}
			next := known.NextVersion()
			next.Groups[g].Before = nil
			return next, nil
		})
		if err != nil { // The group's leader will call Rebalanced again.
			m.Logger.Debug("can't record in the topology yet that a queue group has moved", "group", g, "err", err)
		}
	})
}

// AnticipateMembers makes this broker use a committed member list that another broker has sent, before the topology's
// log delivers that list. If this broker has missed a join, the topology may be unable to elect a leader until this
// broker knows the new member. Without a leader, the log would never deliver the list.
//
// Using the list early is as safe as starting with the list in the data directory: the voters of each group still
// change only through that group's log.
func (m *Store) AnticipateMembers(members *memberlist.Members) {
	r := &m.replica
	r.loop.Call(func() {
		if known := m.Layout.Members(); members.Cluster != known.Cluster || members.Version <= known.Version {
			return
		}
		m.Logger.Debug("another broker has sent a newer list of members", "version", members.Version)
		r.mu.Lock() // The state doesn't change here, but OnMembers expects the lock to be held.
		defer r.mu.Unlock()
		m.Observer.OnMembers(members)
	})
}

// noteMembers calls OnMembers if the members have changed. REQUIRES: mu held.
func (r *replica) noteMembers() {
	if m := r.mu.state.Members(); m != r.members {
		r.members = m
		r.jobs.upkeep.alignSoon() // Another rebalancing step may follow.
		r.observer.OnMembers(m)
	}
}
