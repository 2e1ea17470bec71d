package metadata

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ConfirmBinding reports whether a binding exists. If it does, a client may be told so, as after a Change that adds the
// binding again. But ConfirmBinding writes nothing to the log.
//
// A proof (BeginProof) would not do in place of the read index, because it covers only the changes that were answered.
// A client can learn of an unbind before its answer, for example from an event, and bind again at a broker that still
// has the binding. That broker would report success, and then lose the binding.
func (m *Store) ConfirmBinding(ctx context.Context, b *topology.Binding) (exists bool, err error) {
	defer m.changing.Enter().Leave()
	// Unlike Refresh, this runs beside the other refreshes, so no publish waits for its end.
	index, err := m.Gateways.Get(entry.Topology).Requests.ReadIndex(ctx)
	if err != nil {
		return false, err
	}
	if err := m.awaitApplied(ctx, index); err != nil {
		return false, err
	}
	var changedAt uint64
	m.View(func(s *topology.State) { exists, changedAt = s.HasBinding(b), m.replica.mu.routesChangedAt })
	if !exists {
		return false, nil
	}
	// The request that has created the binding may still wait for other brokers, or may have failed.
	return true, m.admissions.enforce(ctx, changedAt)
}
