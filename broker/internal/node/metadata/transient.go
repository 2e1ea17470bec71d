package metadata

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ForgetTransient deletes the non-durable exchanges and their bindings after a restart of the whole cluster. It is
// called before clients are served. This broker tells the others that it serves clients (PhaseServes) only after
// the deletion is committed, so exchanges that are declared after the announcement are kept.
//
// Several starting brokers may propose the deletion, and a late op must not delete the exchanges that clients have
// declared after the first one. So each op names the topology's count of restarts, and takes effect only if that count
// is still current. The first op raises the count.
func (m *Store) ForgetTransient(ctx context.Context) error {
	if m.Cluster.Alone() {
		_, err := m.Change(ctx, topology.AppendDeleteTransient(raftgroup.TakeOps()))
		return err
	}
	var index, restarts uint64
	var hasTransient bool
	m.View(func(s *topology.State) { index, restarts, hasTransient = s.Applied(), s.Restarts(), s.HasTransient() })
	switch {
	case !hasTransient:
	case m.Cluster.Applied.AllRestarting(ctx, index):
		// All other brokers have applied the entry at index and are starting too, so no client uses the exchanges.
		if _, err := m.Change(ctx, topology.AppendForgetTransient(raftgroup.TakeOps(), restarts)); err != nil {
			return err
		}
		m.Logger.Info("all brokers had been stopped: exchanges that are not durable are gone")
	default:
		// Another broker serves clients, or has not answered, so this broker must not delete the exchanges. But that
		// broker may have deleted them at its own start. Catch up, so that local clients don't see them then.
		if err := m.CatchUp(ctx); err != nil {
			return err
		}
	}
	m.replica.started.Store(true)
	m.Announce() // Other brokers may be waiting in AllRestarting.
	return ctx.Err()
}

// phase returns the startup phase to announce to the other brokers.
func (r *replica) phase() peers.Phase {
	if r.started.Load() {
		return peers.PhaseServes
	}
	return peers.PhaseStarts
}
