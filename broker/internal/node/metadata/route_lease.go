package metadata

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A broker routes publishes by its own copy of the topology. A message that is published after a bind was
// answered must reach the new queue, even if its broker is slow, paused or cut off. Three rules ensure that:
//
//   - A broker routes under a route lease. The topology's leader grants it after a ReadIndex round. The
//     lease counts from before the request, and is usable once the broker has applied what that round covers.
//   - A change is answered when each other broker has applied it, or has no earlier lease left: see revoke.go.
//   - A late broker's clock may stand still. So the queue groups also revoke its leases, before that answer,
//     and refuse the publishes that name one: see queue.AppendRouted.
//
// A broker renews its lease only while it routes, so an idle cluster stays idle.

const (
	// leaseTime is the length of a route lease. It must never grow without a new format level, because
	// brokers of earlier releases would not wait long enough.
	leaseTime = 800 * time.Millisecond
	// renewAfter is the age at which a lease is renewed. The rest of its time bridges an election.
	renewAfter = leaseTime / 2
	// renewalPoll is the longest wait of AwaitRenewal.
	renewalPoll = 20 * time.Millisecond
)

// ownLease is this broker's route lease.
type ownLease struct {
	latest  atomic.Pointer[grantedLease] // nil before the first grant
	renewal atomic.Pointer[renewal]      // nil unless one is in progress
}

type grantedLease struct {
	queue.RouteLease
	began time.Time
}

type renewal struct{ done chan struct{} }

// needsLeases reports whether other brokers can change the topology, and all of them know route leases.
func (m *Store) needsLeases() bool {
	return !m.Cluster.Alone() && m.FormatLevel() >= topology.RouteLeaseLevel
}

// holderOf returns a member's queue.RouteLease.Holder. It depends on the cluster's id, because a recovered
// cluster may have an older topology than the one whose leases its groups have revoked.
func holderOf(members *topology.Members, name string) uint32 {
	return max(uint32(members.Cluster+topology.StableHash([]byte(name))), 1)
}

// RouteLease returns this broker's latest lease, and whether that still lasts. If so, the local topology
// has every change that was answered before the call. A broker that needs no lease gets the zero value and true.
// RouteLease starts a renewal when one is due, and does not wait.
func (m *Store) RouteLease() (lease queue.RouteLease, lasts bool) {
	if !m.needsLeases() {
		return queue.RouteLease{}, true
	}
	latest := m.lease.latest.Load()
	if latest == nil {
		m.startRenewal()
		return queue.RouteLease{Holder: holderOf(m.Layout.Members(), m.Layout.Self())}, false
	}
	age := time.Since(latest.began)
	if age >= renewAfter {
		m.startRenewal()
	}
	return latest.RouteLease, age < leaseTime
}

// LastRouteLease returns the latest lease, however old, and starts no renewal. It reports whether there is one,
// and the local topology has not changed since. A group can then have revoked it only if this broker is behind.
func (m *Store) LastRouteLease() (lease queue.RouteLease, isUnchanged bool) {
	latest := m.lease.latest.Load()
	if latest == nil {
		return queue.RouteLease{}, false
	}
	return latest.RouteLease, latest.Epoch >= m.replica.changedAt.Load()
}

// AwaitRenewal waits for the renewal that is in progress, but only for a moment.
func (m *Store) AwaitRenewal() {
	r := m.lease.renewal.Load()
	if r == nil {
		return
	}
	poll := time.NewTimer(renewalPoll)
	defer poll.Stop()
	select {
	case <-r.done:
	case <-poll.C:
	}
}

// Refresh is like CatchUp, but needs no entry in the log if the brokers know route leases.
func (m *Store) Refresh(ctx context.Context) error {
	if !m.needsLeases() {
		return m.CatchUp(ctx)
	}
	return m.renew(ctx)
}

// startRenewal starts a renewal, unless one is in progress. A renewal that fails stays in place, because
// only the broker's stop makes it fail.
func (m *Store) startRenewal() {
	if m.lease.renewal.Load() != nil {
		return
	}
	r := &renewal{done: make(chan struct{})}
	if !m.lease.renewal.CompareAndSwap(nil, r) {
		return
	}
	m.Spawn(func() {
		if m.renew(m.Context) == nil {
			m.lease.renewal.Store(nil)
			close(r.done)
		}
	})
}

// renew returns when this broker has a lease that lasts.
func (m *Store) renew(ctx context.Context) error {
	for {
		began := time.Now()
		epoch, err := m.Gateways.Get(entry.Topology).RenewLease(ctx)
		if err == nil {
			err = m.replica.await(ctx, epoch)
		}
		if err != nil {
			return err
		}
		holder := holderOf(m.Layout.Members(), m.Layout.Self())
		m.lease.latest.Store(&grantedLease{queue.RouteLease{Holder: holder, Epoch: epoch}, began})
		if time.Since(began) < leaseTime {
			return nil
		}
	}
}
