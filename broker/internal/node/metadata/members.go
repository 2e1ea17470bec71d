package metadata

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// rebalancedTimeout is the timeout for recording in the topology that a group is rebalanced.
const rebalancedTimeout = time.Second

// alignInterval is how often the topology's leader checks whether the recorded member list is up to
// date.
const alignInterval = time.Second

// Members returns the cluster's member list, or nil in the first moments of a new cluster.
func (m *Store) Members() (members *topology.Members) {
	m.View(func(s *topology.State) { members = s.Members() })
	return members
}

// ErrNoMembers is returned while the topology has no member list.
var ErrNoMembers = errors.New("the cluster's members can't be changed before its first start is complete")

// ChangeMembers replaces the member list with the result of the function change. If the list was
// updated concurrently, change is called again. If change returns a nil list or an error,
// ChangeMembers leaves the member list alone and returns that error, if any.
func (m *Store) ChangeMembers(ctx context.Context, change func(*topology.Members) (*topology.Members, error)) error {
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
		err := m.ChangeMembers(ctx, func(known *topology.Members) (*topology.Members, error) {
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

// AnticipateMembers takes a committed member list from another broker, ahead of the topology's log. A starting
// broker does the same with its stored list. The voters of each group still follow only that group's log.
func (m *Store) AnticipateMembers(members *topology.Members) {
	r := &m.replica
	r.loop.Call(func() {
		if known := m.Layout.Members(); members.Cluster != known.Cluster || members.Version <= known.Version {
			return
		}
		m.Logger.Debug("another broker has sent a newer list of members", "version", members.Version)
		r.mu.Lock()
		defer r.mu.Unlock()
		m.Observer.OnMembers(members)
	})
}

// noteMembers calls OnMembers if the members have changed. REQUIRES: mu held.
func (r *replica) noteMembers() {
	if m := r.mu.state.Members(); m != r.members {
		r.members, r.aligned = m, time.Time{} // Let alignMembers run at once: another rebalancing step may follow.
		r.store.Observer.OnMembers(m)
	}
}

// alignMembers proposes the next update of the member list, or the next rebalancing step, if this
// broker leads the topology.
func (r *replica) alignMembers() {
	if r.loop.Term() == 0 || r.proposing.Load() {
		return
	}
	now := r.loop.Now()
	if now.Sub(r.aligned) < alignInterval {
		return
	}
	r.aligned = now
	var raft replicate.Members
	if r.node != nil {
		raft = r.node.Members()
	}
	var told placement.Announced
	if c := r.store.Cluster; !c.Alone() {
		told = c.Announced()
	}
	known := r.mu.state.Members()
	next := r.store.Layout.Align(known, raft, told)
	if next != nil {
		next.GroupsBy = r.store.Layout.GroupsChooser(known, next)
	}
	if next == nil && !r.store.Cluster.Alone() && !placement.HasRemovedMember(known, raft) {
		next = placement.Rebalance(known, r.store.Cluster.Peers.Reaches, r.store.Cluster.Peers.Lost)
	}
	if next != nil {
		r.propose(topology.AppendPutMembers(appendKeptName(raftgroup.TakeOps(), r.mu.state, next), next), func() {
			r.store.Logger.Debug("the members have changed in the topology", "version", next.Version)
		})
	}
}

// appendKeptName stores the cluster's name if a renamed broker would change it, and the cluster federates. Its
// queues at the upstreams are named after it, and their messages would stay behind.
func appendKeptName(ops []byte, s *topology.State, next *topology.Members) []byte {
	known := s.Members()
	if known == nil || known.Brokers[0].Name == next.Brokers[0].Name || !Federates(s) {
		return ops
	}
	return AppendClusterName(ops, s.ClusterName())
}

// Federates reports whether the cluster has a federation upstream.
func Federates(s *topology.State) bool {
	return slices.ContainsFunc(s.Parameters(), func(p topology.Parameter) bool { return p.Component == topology.UpstreamComponent })
}

// AppendClusterName appends the op that names the cluster.
func AppendClusterName(ops []byte, name string) []byte {
	value, _ := json.Marshal(name) // Every string can be encoded.
	return topology.AppendPutParameter(ops, topology.Parameter{Name: topology.ClusterNameParameter, Value: string(value)})
}
