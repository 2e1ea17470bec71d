package metadata

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file keeps a late broker from routing by the topology as it was before a change: see route_lease.go.

const (
	// leaseWait is the time after which a route lease has certainly ended. The brokers' clocks may differ in speed.
	leaseWait = leaseTime + leaseTime/4
	// revokeTimeout bounds the wait for a stuck group, which must not block the commands that repair it.
	revokeTimeout = 2 * time.Second
)

// revocations has the latest revocation that this broker has submitted for each holder.
type revocations struct {
	mu       sync.Mutex
	byHolder map[uint32]*revocation
	// awaited is an index for which awaitBrokers has succeeded.
	awaited atomic.Uint64
}

type revocation struct {
	below  uint64
	groups int           // how many queue groups the cluster had
	stored chan struct{} // closed when the groups have stored it, or are no longer awaited
}

// awaitBrokers returns when no broker can confirm a publish that it routes without the entry at the given
// index. That takes at most leaseWait, and a commit in the queue groups. REQUIRES: the entry is applied here.
func (m *Store) awaitBrokers(ctx context.Context, index uint64) error {
	leases, cancel := context.WithTimeout(ctx, leaseWait)
	defer cancel()
	m.Cluster.AwaitApplied(leases, index)
	if !m.needsLeases() {
		return nil
	}
	index = min(index, m.replica.changedAt.Load())
	var pending []<-chan struct{}
	for _, name := range m.Cluster.Behind(index) {
		epoch := m.awaitLeaseEnd(leases, name)
		if err := ctx.Err(); err != nil { // The broker may be healthy, and its lease in use.
			return err
		}
		pending = append(pending, m.revoke(holderOf(m.Layout.Members(), name), epoch, index))
	}
	for _, stored := range pending {
		select {
		case <-stored:
		case <-ctx.Done():
			return ctx.Err()
		case <-m.Context.Done():
			return raftgroup.ErrStopping
		}
	}
	m.revocations.awaited.Store(index)
	return nil
}

// AwaitKnown waits as Change does, for a request that finds its work done: the client that did it may still be
// waiting. A broker that is cut off answers by what it knows.
func (m *Store) AwaitKnown(ctx context.Context) error {
	index := m.replica.changedAt.Load()
	if !m.needsLeases() || index <= m.revocations.awaited.Load() || m.Cluster.LacksMajority(entry.Topology) {
		return nil
	}
	return m.awaitBrokers(ctx, index)
}

// awaitLeaseEnd waits until the leases that a broker has got so far have ended, or until ctx ends. It returns
// the highest epoch that they may have.
func (m *Store) awaitLeaseEnd(ctx context.Context, broker string) (epoch uint64) {
	last, err := m.Gateways.Get(entry.Topology).LastGrant(ctx, broker)
	if err != nil {
		last = gateway.Grant{Epoch: math.MaxUint64}
	}
	if last.Age < leaseWait {
		_ = base.Sleep(ctx, leaseWait-last.Age) // The caller checks why ctx has ended.
	}
	return last.Epoch
}

// revoke revokes a holder's leases below an index in all queue groups. It needs no new commit if an earlier
// revocation covers the holder's last epoch or that index, so a broker that stays away costs only one.
func (m *Store) revoke(holder uint32, lastEpoch, index uint64) (stored <-chan struct{}) {
	all, groups := &m.revocations, m.Layout.Groups()
	all.mu.Lock()
	r := all.byHolder[holder]
	isCovered := r != nil && r.groups == groups && (lastEpoch < r.below || index <= r.below)
	if !isCovered {
		r = &revocation{below: index, groups: groups, stored: make(chan struct{})}
		base.Put(&all.byHolder, holder, r)
	}
	all.mu.Unlock()
	if !isCovered {
		m.Spawn(func() {
			m.storeRevocation(queue.RouteLease{Holder: holder, Epoch: index})
			if m.Context.Err() == nil {
				close(r.stored)
			}
		})
	}
	return r.stored
}

// storeRevocation submits a revocation to all queue groups, and waits for those that have a majority.
// The others get it when they return.
func (m *Store) storeRevocation(below queue.RouteLease) {
	ctx, cancel := context.WithTimeout(m.Context, revokeTimeout)
	defer cancel()
	var waits []context.Context
	for g := range m.Layout.QueueGroups() {
		wait, stored := m.Cluster.UntilMinority(ctx, g)
		waits = append(waits, wait)
		m.Gateways.Get(g).Submit(&gateway.Submission{
			Ops:       queue.AppendRevoke(raftgroup.TakeOps(), below),
			NoTimeout: true,
			Done:      func(raftgroup.Outcome) { stored() },
		})
	}
	for _, wait := range waits {
		<-wait.Done()
	}
}
