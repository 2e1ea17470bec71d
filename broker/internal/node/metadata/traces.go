package metadata

// WatchTraces sets the only function that learns of changes to traces and their streams. It runs on the
// topology's loop, and must not block.
func (m *Store) WatchTraces(f func()) { m.tracesWatcher.Store(&f) }

func (m *Store) tracesChanged() {
	if f := m.tracesWatcher.Load(); f != nil {
		(*f)()
	}
}
