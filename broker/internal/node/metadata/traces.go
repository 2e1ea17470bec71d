package metadata

// WatchTraces has f called whenever a message trace, or the stream that stores it, may have changed. f replaces any
// earlier watcher. It runs on the topology's loop, and must not block.
func (m *Store) WatchTraces(f func()) { m.replica.tracesWatcher.Store(&f) }

func (r *replica) tracesChanged() {
	if f := r.tracesWatcher.Load(); f != nil {
		(*f)()
	}
}
