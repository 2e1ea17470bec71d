package topology

import "github.com/mirrormq/mirrormq/internal/model/migrationstate"

// During a migration, the old broker has a queue of the same name as each queue here: its twin. Deleting a queue
// normally leaves the twin alone. If nobody needs the twin either, as when an MQTT session has ended, these steps
// remove it:
//
//  1. The code that deletes the queue first marks it with AppendMarkEnded. The migration keeps its progress in the
//     topology as keys and values, and the mark is one of them.
//  2. The migration finds the mark in EndedQueues, and deletes the twin.
//  3. The migration removes the mark with AppendClearEnded.

// HasCopiedDefinitions reports whether a migration runs, and has already copied the old broker's queues, exchanges
// and other definitions to this cluster.
func (m *Migration) HasCopiedDefinitions() bool { return m.progress.HasCopiedDefinitions() }

// AppendMarkEnded marks a queue that is about to be deleted. It appends nothing unless HasCopiedDefinitions is true.
func (m *Migration) AppendMarkEnded(dst []byte, q *Queue) []byte {
	if !m.HasCopiedDefinitions() {
		return dst
	}
	e := migrationstate.EndedQueue{ID: q.ID, Vhost: q.Vhost, Name: q.Name}
	return AppendPutMigrationValue(dst, m.Fence(), e.Key(), e.Value())
}

// AppendClearEnded removes a mark.
func (m *Migration) AppendClearEnded(dst []byte, e migrationstate.EndedQueue) []byte {
	return AppendPutMigrationValue(dst, m.Fence(), e.Key(), "")
}

// HasEnded reports whether a marked queue of that name was deleted. A new queue may have the name by now.
func (m *Migration) HasEnded(vhost, name string) bool {
	_, ended := m.endedQueue(migrationstate.EndedQueue{Vhost: vhost, Name: name}.Key())
	return ended
}

// EndedQueues lists the marked queues that were deleted. O(values of the migration).
func (m *Migration) EndedQueues() (list []migrationstate.EndedQueue) {
	for key := range m.progress.Values() {
		if e, ended := m.endedQueue(key); ended {
			list = append(list, e)
		}
	}
	return list
}

// endedQueue returns the mark with the given key, if its queue is gone. While the queue exists, its deletion may
// still fail, so the mark doesn't count.
func (m *Migration) endedQueue(key string) (e migrationstate.EndedQueue, ended bool) {
	e, found := m.progress.Mark(key)
	return e, found && m.registry.byID[e.ID] == nil
}
