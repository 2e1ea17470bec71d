package metadata

import (
	"cmp"
	"context"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The methods in this file serve the state of package mqttstate.

// MQTTLimits returns this broker's limits on MQTT's state. Don't raise the defaults. A single client that keeps
// changing its id can reach all three limits, and their sum only just fits below the memory watermark.
func (m *Store) MQTTLimits() mqttstate.Limits {
	half := m.MaxTopology / 2
	return mqttstate.Limits{Retained: cmp.Or(m.MaxRetained, half), Sessions: half, Queues: m.MaxTopology}
}

// withLimits adds limits to a submission, unless it is empty.
func withLimits(ops []byte, limits mqttstate.Limits) []byte {
	if len(ops) == 0 {
		return ops
	}
	return topology.AppendMQTTLimits(ops, limits)
}

// RecordWithin is like Record, for ops that must keep to limits: see topology.AppendMQTTLimits. It returns
// their results, or none if no limit could apply.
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

// MQTTWatcher learns of changes to sessions and retained messages. It gets the holders that have lost
// their sessions; if unknown is set, any holder may have. It runs on the topology's loop, and must not block.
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
