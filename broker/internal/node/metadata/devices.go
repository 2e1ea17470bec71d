package metadata

import (
	"context"
)

// The methods in this file serve the state of package devices.

// MaxDevices bounds the memory of all sessions, and also that of all retained messages, in bytes.
func (m *Store) MaxDevices() int64 { return m.MaxTopology / 2 }

// Record is like Change, but does not wait for the other brokers. Without ops, it is like CatchUp.
func (m *Store) Record(ctx context.Context, ops []byte) error {
	_, err := m.commit(ctx, ops)
	return err
}

// DevicesWatcher learns of changes to sessions and retained messages. It gets the holders that have lost
// their sessions; if unknown is set, any holder may have. It runs on the topology's loop, and must not block.
type DevicesWatcher = func(formerHolders []uint64, unknown bool)

// WatchDevices sets the only watcher.
func (m *Store) WatchDevices(f DevicesWatcher) { m.devicesWatcher.Store(&f) }

func (m *Store) devicesChanged(formerHolders []uint64, unknown bool) {
	if f := m.devicesWatcher.Load(); f != nil {
		(*f)(formerHolders, unknown)
	}
}

// Serving returns the brokers that can have clients, as far as this broker can reach them.
func (m *Store) Serving() []string { return m.Cluster.Serving() }
