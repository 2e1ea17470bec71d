package metadata

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/node/freshness"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// This file has the topology's part of the protocol in package freshness.

// admission is this process's latest request to be admitted.
type admission struct {
	token   atomic.Uint64
	seeking atomic.Bool
}

func (m *Store) newProver() *freshness.Prover {
	m.admission.token.Store(m.Boot)
	return freshness.New(freshness.Config{
		Context: m.Context, Spawn: m.Spawn, Boot: m.Boot, Voters: m.Cluster.Voters, Pauses: func() uint32 { return m.Cluster.Pause.Epoch() },
		BeginRefresh: m.BeginRefresh, Admission: m.ownAdmission, SeekAdmission: m.seekAdmission,
	})
}

// BeginProof is like BeginRefresh, but covers only the changes that were answered, and is faster.
func (m *Store) BeginProof() *freshness.Proof { return m.prover.Begin() }

// Vouched takes a voter's answer for a proof.
func (m *Store) Vouched(answer peermsg.Vouch) { m.prover.Vouched(answer) }

// ownAdmission returns this process's admission, or 0.
func (m *Store) ownAdmission() (token uint64) {
	m.View(func(s *topology.State) { token = s.Admission(m.Layout.Self()) })
	if token != m.admission.token.Load() {
		return 0
	}
	return token
}

// seekAdmission doesn't retry. The next proof asks again.
func (m *Store) seekAdmission() {
	a := &m.admission
	if !a.seeking.CompareAndSwap(false, true) {
		return
	}
	m.Spawn(func() {
		defer a.seeking.Store(false)
		if m.ownAdmission() == 0 {
			_, _ = m.commit(m.Context, topology.AppendAdmit(raftgroup.TakeOps(), m.Layout.Self(), a.token.Add(1)))
		}
	})
}

// shareView tells the prover of the applied entries.
func (r *replica) shareView() {
	if r.node == nil {
		return
	}
	r.store.prover.SetView(freshness.View{Applied: r.mu.state.Applied(), Voters: r.node.Members().Voters, Admission: r.store.ownAdmission()})
}

// enforce returns once no broker can confirm a publish whose route lacks the entry with the given index. It skips
// the admitted brokers that don't apply the entry in time. REQUIRES: the entry is applied here.
func (m *Store) enforce(ctx context.Context, index uint64) error {
	if m.Cluster.Alone() || m.Layout.StandsBy() { // A standby changes no route, and no broker tells it what it has applied.
		return nil
	}
	m.Cluster.Applied.AwaitApplied(ctx, index)
	late := m.admittedBelow(index)
	if len(late) == 0 {
		return nil
	}
	ops := raftgroup.TakeOps()
	for _, broker := range late {
		ops = topology.AppendSkip(ops, broker)
	}
	_, err := m.commit(ctx, ops)
	return err
}

// admittedBelow returns the other admitted brokers that may lack an entry.
func (m *Store) admittedBelow(index uint64) (brokers []string) {
	m.View(func(s *topology.State) { brokers = s.Admitted() })
	return slices.DeleteFunc(brokers, func(name string) bool { return name == m.Layout.Self() || m.Cluster.Applied.HasApplied(name, index) })
}

// EnforceRoutes must precede an answer that promises a binding which the caller has only found in the local topology.
// The request that made the binding may still wait for a late broker, or may have failed. It usually returns at once.
func (m *Store) EnforceRoutes(ctx context.Context) error {
	var index uint64
	m.View(func(*topology.State) { index = m.replica.mu.routesChangedAt })
	if len(m.admittedBelow(index)) == 0 {
		return nil
	}
	return m.enforce(ctx, index)
}
