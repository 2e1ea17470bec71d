package metadata

import (
	"cmp"
	"context"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The methods in this file serve the state of package mqttstate.

// MQTTLimits returns this broker's limits on MQTT's state. One client with ever new ids can fill all of them.
// Together the defaults then just fit below the memory watermark, so they must not grow.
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
	o, err := m.commit(ctx, topology.AppendMQTTLimits(ops, limits))
	if err == nil && len(o.Topology) == 0 {
		return nil, errResultsLost
	}
	return o.Topology, err
}

// Record is like Change, but does not wait for the other brokers. Without ops, it is like CatchUp.
func (m *Store) Record(ctx context.Context, ops []byte) error {
	_, err := m.commit(ctx, ops)
	return err
}

// MQTTWatcher learns of changes to sessions and retained messages. It gets the holders that have lost
// their sessions; if unknown is set, any holder may have. It runs on the topology's loop, and must not block.
type MQTTWatcher = func(formerHolders []uint64, unknown bool)

// WatchMQTT sets the only watcher.
func (m *Store) WatchMQTT(f MQTTWatcher) { m.mqttWatcher.Store(&f) }

func (m *Store) mqttChanged(formerHolders []uint64, unknown bool) {
	if f := m.mqttWatcher.Load(); f != nil {
		(*f)(formerHolders, unknown)
	}
}

// Serving returns the brokers that can have clients, as far as this broker can reach them.
func (m *Store) Serving() []string { return m.Cluster.Peers.Serving() }
