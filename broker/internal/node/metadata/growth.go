package metadata

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// alarmTimeout is how long a declare waits for a memory alarm to end. Most alarms end within a
// second.
const alarmTimeout = 3 * time.Second

// memoryAlarm blocks changes that would grow the topology.
type memoryAlarm struct {
	mu   sync.Mutex
	over chan struct{} // closed when the alarm ends; nil while there is no alarm
}

// SetMemoryAlarm records whether any broker of the cluster is low on memory.
func (m *Store) SetMemoryAlarm(on bool) {
	a := &m.alarm
	a.mu.Lock()
	defer a.mu.Unlock()
	if on && a.over == nil {
		a.over = make(chan struct{})
	}
	if !on && a.over != nil {
		close(a.over)
		a.over = nil
	}
}

// Add is like Change, for ops that create objects. It fails if the topology has reached
// MaxTopology, or if a memory alarm doesn't end in time.
func (m *Store) Add(ctx context.Context, ops []byte) ([]topology.OpResult, error) {
	return m.AddWithin(ctx, m.MQTTLimits(), ops)
}

// AddWithin is like Add, with other limits on MQTT's state than this broker's.
func (m *Store) AddWithin(ctx context.Context, limits mqttstate.Limits, ops []byte) ([]topology.OpResult, error) {
	if err := m.awaitRoom(ctx, topology.Growth{}); err != nil {
		raftgroup.GiveOps(ops)
		return nil, err
	}
	return m.Change(ctx, withLimits(ops, limits))
}

// checkRoom returns an error unless the topology may grow.
func (m *Store) checkRoom(s *topology.State, more topology.Growth) *amqp.Error {
	if s.Size()+more.Topology > m.MaxTopology {
		return amqp.PreconditionFailed("topology limit in cluster (%d bytes) is reached", m.MaxTopology)
	}
	if more.SessionQueues == 0 {
		return nil
	}
	return s.CheckSessionQueuesLimit(more.SessionQueues, m.MQTTLimits().Queues).Refusal("")
}

// awaitRoom waits until the topology may grow by the given number of bytes, or returns an error.
// Growth is limited because every broker keeps the whole topology in memory.
func (m *Store) awaitRoom(ctx context.Context, more topology.Growth) error {
	var refusal *amqp.Error
	if m.MaxTopology > 0 {
		m.View(func(s *topology.State) { refusal = m.checkRoom(s, more) })
	}
	if refusal != nil {
		return refusal
	}
	m.alarm.mu.Lock()
	over := m.alarm.over
	m.alarm.mu.Unlock()
	if over == nil {
		return nil
	}
	timeout := time.NewTimer(alarmTimeout)
	defer timeout.Stop()
	select {
	case <-over:
		return nil
	case <-timeout.C:
		return amqp.PreconditionFailed("low on memory: nothing new can be declared").OfKind(amqp.KindAlarm)
	case <-ctx.Done():
		return ctx.Err()
	}
}
