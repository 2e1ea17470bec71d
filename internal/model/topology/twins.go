package topology

import "github.com/mirrormq/mirrormq/internal/model/migrationstate"

// This file marks the queues whose twin at the old broker can go: see migrationstate.EndedQueue.

// HasMigratedDefinitions reports whether a migration runs, and has copied the definitions.
func (s *State) HasMigratedDefinitions() bool { return s.progress.HasCopiedDefinitions() }

// AppendMarkEnded marks a queue that is about to be deleted. It appends nothing unless HasMigratedDefinitions is true.
func (s *State) AppendMarkEnded(dst []byte, q *Queue) []byte {
	if !s.HasMigratedDefinitions() {
		return dst
	}
	e := migrationstate.EndedQueue{ID: q.ID, Vhost: q.Vhost, Name: q.Name}
	return AppendPutMigrationValue(dst, s.MigrationFence(), e.Key(), e.Value())
}

// AppendClearEnded removes a mark.
func (s *State) AppendClearEnded(dst []byte, e migrationstate.EndedQueue) []byte {
	return AppendPutMigrationValue(dst, s.MigrationFence(), e.Key(), "")
}

// HasEnded reports whether a marked queue of that name was deleted. A new queue may have the name by now.
func (s *State) HasEnded(vhost, name string) bool {
	_, ended := s.endedQueue(migrationstate.EndedQueue{Vhost: vhost, Name: name}.Key())
	return ended
}

// EndedQueues lists the marked queues that were deleted. O(values of the migration).
func (s *State) EndedQueues() (list []migrationstate.EndedQueue) {
	for key := range s.progress.Values() {
		if e, ended := s.endedQueue(key); ended {
			list = append(list, e)
		}
	}
	return list
}

// endedQueue returns the mark with the given key, if its queue is gone. Until then, the deletion may fail.
func (s *State) endedQueue(key string) (e migrationstate.EndedQueue, ended bool) {
	e, found := s.progress.Mark(key)
	return e, found && s.queues[e.ID] == nil
}
