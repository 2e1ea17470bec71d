package topology

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// During a migration, a queue has a twin: the old broker's queue of the same name. A migration copies no
// deletion, because a client there may still need the twin. So the owner of a queue that knows better, such
// as an MQTT session that ends, marks the queue before it deletes it. The migration then deletes the twin.

// The migration erases these values with its other notes when it ends.
const (
	// copiedValue exists once the migration has copied the definitions.
	copiedValue = "note/copied/0"
	endedPrefix = "note/ended/"
	endedFormat = "%d %q %q"
)

// EndedQueue is the mark of a queue whose twin nobody needs any more.
type EndedQueue struct {
	ID          entry.QueueID
	Vhost, Name string
}

// key is a hash, because both names together may be too long.
func (e EndedQueue) key() string {
	return fmt.Sprintf("%s%x", endedPrefix, sha256.Sum256(fmt.Appendf(nil, "%q %q", e.Vhost, e.Name)))
}

// HasMigratedDefinitions reports whether a migration runs, and has copied the definitions.
func (s *State) HasMigratedDefinitions() bool { return s.MigrationValue(copiedValue) != "" }

// AppendMarkEnded marks a queue that is about to be deleted. It appends nothing unless HasMigratedDefinitions is true.
func (s *State) AppendMarkEnded(dst []byte, q *Queue) []byte {
	if !s.HasMigratedDefinitions() {
		return dst
	}
	key := EndedQueue{Vhost: q.Vhost, Name: q.Name}.key()
	return AppendPutMigrationValue(dst, s.MigrationFence(), key, fmt.Sprintf(endedFormat, q.ID, q.Vhost, q.Name))
}

// AppendClearEnded removes a mark.
func (s *State) AppendClearEnded(dst []byte, e EndedQueue) []byte {
	return AppendPutMigrationValue(dst, s.MigrationFence(), e.key(), "")
}

// HasEnded reports whether a marked queue of that name was deleted. A new queue may have the name by now.
func (s *State) HasEnded(vhost, name string) bool {
	_, ended := s.endedQueue(s.MigrationValue(EndedQueue{Vhost: vhost, Name: name}.key()))
	return ended
}

// EndedQueues lists the marked queues that were deleted. O(values of the migration).
func (s *State) EndedQueues() (list []EndedQueue) {
	for key, stored := range s.migration {
		if strings.HasPrefix(key.name, endedPrefix) {
			if e, ended := s.endedQueue(stored.value); ended {
				list = append(list, e)
			}
		}
	}
	return list
}

// endedQueue decodes a mark. A mark has no effect while its queue exists, because the deletion may fail.
func (s *State) endedQueue(mark string) (e EndedQueue, ended bool) {
	_, err := fmt.Sscanf(mark, endedFormat, &e.ID, &e.Vhost, &e.Name)
	return e, err == nil && s.queues[e.ID] == nil
}
