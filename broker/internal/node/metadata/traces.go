package metadata

// WatchTraces sets the only function that learns of changes to traces and their streams. It runs on the
// topology's loop, and must not block.
func (m *Store) WatchTraces(f func()) { m.replica.tracesWatcher.Store(&f) }

func (r *replica) tracesChanged() {
	if f := r.tracesWatcher.Load(); f != nil {
		(*f)()
	}
}
