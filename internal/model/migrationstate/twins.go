package migrationstate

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

// HasCopiedDefinitions reports whether a migration runs, and has copied the definitions.
func (s *State) HasCopiedDefinitions() bool { return s.Value(copiedValue) != "" }

// EndedQueue is the mark of a queue whose twin nobody needs any more.
type EndedQueue struct {
	ID          entry.QueueID
	Vhost, Name string
}

// Key returns the name of the mark's value. It is a hash, because both names together may be too long.
func (e EndedQueue) Key() string {
	return fmt.Sprintf("%s%x", endedPrefix, sha256.Sum256(fmt.Appendf(nil, "%q %q", e.Vhost, e.Name)))
}

// Value encodes the mark.
func (e EndedQueue) Value() string { return fmt.Sprintf(endedFormat, e.ID, e.Vhost, e.Name) }

// Mark returns the mark with the given key, if there is one.
func (s *State) Mark(key string) (e EndedQueue, found bool) {
	if !strings.HasPrefix(key, endedPrefix) {
		return e, false
	}
	_, err := fmt.Sscanf(s.Value(key), endedFormat, &e.ID, &e.Vhost, &e.Name)
	return e, err == nil
}
