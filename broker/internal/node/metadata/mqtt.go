package metadata

import (
	"cmp"
	"context"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The methods in this file serve MQTT's sessions and retained messages, which are stored in the topology. Package
// mqttstate defines that state.

// MQTTLimits returns this broker's limits, in bytes, on retained messages, on sessions, and on the sessions'
// queues.
//
// Don't raise these shares of MaxTopology. MaxTopology is normally a quarter of the memory watermark, at which the
// broker raises a memory alarm. So by default the three limits add up to half of the watermark, and the broker needs
// memory for everything else too. A single client that keeps changing its client id can reach all three limits, and
// must not cause an alarm that way.
func (m *Store) MQTTLimits() mqttstate.Limits {
	half := m.MaxTopology / 2
	return mqttstate.Limits{Retained: cmp.Or(m.MaxRetained, half), Sessions: half, Queues: m.MaxTopology}
}

// withLimits appends the limits to ops, unless ops is empty. The topology refuses the first op that would exceed a
// limit, and skips the rest.
func withLimits(ops []byte, limits mqttstate.Limits) []byte {
	if len(ops) == 0 {
		return ops
	}
	return topology.AppendMQTTLimits(ops, limits)
}

// RecordWithin commits ops under the given limits, and waits only until this broker has applied them. It returns the
// ops' results, which show whether a limit has refused an op. If there are no ops, or if all limits are zero
// (unlimited), nothing can be refused, and RecordWithin returns no results.
func (m *Store) RecordWithin(ctx context.Context, limits mqttstate.Limits, ops []byte) ([]topology.OpResult, error) {
	if len(ops) == 0 || limits == (mqttstate.Limits{}) {
		return nil, m.Record(ctx, ops)
	}
	o, err := m.Commit(ctx, topology.AppendMQTTLimits(ops, limits))
	if err == nil && len(o.Topology) == 0 {
		return nil, errResultsLost
	}
	return o.Topology, err
}

// MQTTWatcher learns of changes to sessions and retained messages. A session's holder, usually a connection, has
// the right to change the session. The argument formerHolders lists the ids of the holders that have lost their
// sessions. If the argument unknown is true, any holder may have lost its session. The watcher runs on the
// topology's loop, and must not block.
type MQTTWatcher = func(formerHolders []uint64, unknown bool)

// WatchMQTT sets the only watcher.
func (m *Store) WatchMQTT(f MQTTWatcher) { m.replica.mqttWatcher.Store(&f) }

func (r *replica) mqttChanged(formerHolders []uint64, unknown bool) {
	if f := r.mqttWatcher.Load(); f != nil {
		(*f)(formerHolders, unknown)
	}
}

// Serving returns the brokers that can have clients, as far as this broker can reach them.
func (m *Store) Serving() []string { return m.Cluster.Peers.Serving() }
