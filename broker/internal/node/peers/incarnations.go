package peers

import (
	"maps"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
)

// The Table remembers each broker's incarnation, also across restarts. A broker that later connects with another
// incarnation has lost its data, and is not trusted.

// Save persists the incarnations if they have changed, and logs a failure. It fsyncs, so it must not be called
// under a lock or on a group's loop.
func (t *Table) Save() {
	if err := t.Store(); err != nil {
		t.logger.Error("can't save the incarnations of other brokers", "err", err)
	}
}

// Store is like Save, but returns the error.
func (t *Table) Store() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	incarnations := t.KnownIncarnations()
	if maps.Equal(incarnations, t.saved) {
		return nil
	}
	if err := datadir.WriteIncarnations(t.data, incarnations); err != nil {
		return err
	}
	t.saved = incarnations
	return nil
}

// KnownIncarnations returns a copy of the trusted incarnations, by broker name.
func (t *Table) KnownIncarnations() map[string]uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.mu.incarnations)
}

// Record notes a broker's incarnation in memory, unless one is already known. It returns the previously known
// incarnation, or 0.
func (t *Table) Record(name string, incarnation uint64) (known uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if known = t.mu.incarnations[name]; known == 0 {
		t.mu.incarnations[name] = incarnation
	}
	return known
}

// HasMet reports whether this broker knows another one's data directory, also from an earlier run.
func (t *Table) HasMet(name string) bool { return t.KnownIncarnations()[name] != 0 }
