package metadata

import (
	"context"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// refreshes owns the requests that bring the local topology up to date.
//
// A change waits only a second for the other brokers before the client gets its answer. So a broker that is slow,
// paused or partitioned may lack a binding that a client has been told of. Such a broker can't tell from the elapsed
// time that it has missed something, because its clock may have stood still during a pause. It has to ask.
//
// A refresh asks the topology's leader for its applied index, and waits until that index is applied here. It costs a
// round trip to the leader, one from there to a majority, and no write. One of three voters saves the second trip: see
// gateway.Witness. Most publishes need only a proof, which is cheaper: see package freshness.
//
// One refresh runs at a time. All callers that ask meanwhile share the next one.
type refreshes struct {
	base.Runtime
	gateways     *base.Table[entry.GroupID, *gateway.Client]
	awaitApplied func(ctx context.Context, index uint64) error

	mu        sync.Mutex
	isRunning bool
	next      chan struct{} // nil if nobody has asked since the latest refresh began
}

// MayLag reports whether the local topology can be outdated. That is possible unless this broker is the only one.
func (m *Store) MayLag() bool { return !m.Cluster.Alone() }

// IsLate reports whether changes are answered without waiting for this broker, because of its health. It must then
// call Refresh before it checks a login or a request. Without a majority no refresh would end, so it
// then acts as any partitioned broker does.
func (m *Store) IsLate() bool {
	return m.Cluster.Health.IsLate(m.Layout.Self()) && m.MayLag() && !m.Cluster.Elections.LacksMajority(entry.Topology)
}

// BeginRefresh returns a channel that is closed once the local topology has all changes that were committed
// before the call. It stays open if the broker stops first. REQUIRES: MayLag has returned true.
func (m *Store) BeginRefresh() <-chan struct{} { return m.refreshes.begin() }

// Refresh waits until the local topology has all changes that were committed before the call. CatchUp does the same by
// writing an entry to the log. In a cluster, Refresh writes nothing, and shares the work with other callers.
func (m *Store) Refresh(ctx context.Context) error {
	if !m.MayLag() {
		return m.CatchUp(ctx)
	}
	select {
	case <-m.BeginRefresh():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-m.Context.Done():
		return raftgroup.ErrStopping
	}
}

// begin asks for a refresh, and returns the channel that is closed when it is complete.
func (r *refreshes) begin() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		r.next = make(chan struct{})
	}
	if !r.isRunning {
		r.isRunning = r.Spawn(r.run)
	}
	return r.next
}

// run performs refreshes until nobody waits for another one.
func (r *refreshes) run() {
	for done := r.take(); done != nil; done = r.take() {
		index, err := r.gateways.Get(entry.Topology).Requests.ReadIndex(r.Context)
		if err == nil {
			err = r.awaitApplied(r.Context, index)
		}
		if err != nil {
			return // The broker is stopping.
		}
		close(done)
	}
}

// take returns the channel of the next refresh. If there is none, take returns nil and clears isRunning, so run
// must end.
func (r *refreshes) take() chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := r.next
	r.next, r.isRunning = nil, next != nil
	return next
}

// readIndexes is the leader's side of a refresh. It answers with the applied index, once a majority has confirmed
// that this broker still leads. It is a gateway.Handler, and runs on the topology's loop.
type readIndexes struct {
	gateway.NoHandler
	local *replica
}

func (h readIndexes) Serve(s *gateway.Session, m groupmsg.Message) {
	if _, asks := m.Body.(groupmsg.ReadIndex); !asks {
		return
	}
	answer := func() { s.Reply(m.Call, groupmsg.Committed{Index: h.local.mu.state.Applied()}.Reply()) }
	if h.local.node != nil && gateway.IsWitnessed(m.Witness, h.local.node) {
		h.local.loop.After(s.IfServed(answer)) // A mirror may have applied a proposed entry already.
	} else {
		s.AfterReadIndex(answer)
	}
}
