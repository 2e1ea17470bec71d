package backups

import (
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// addKeys appends deduplication keys to the pending submission of their queue's group. The keys
// have aged since the backup was made: an expired key must not make a new message a duplicate.
func (e *enqueuer) addKeys(encoded []byte, made time.Time) error {
	keys, err := queue.ParseSeenKeys(encoded)
	if err != nil {
		return fmt.Errorf("%w: %w", backupfile.ErrDamaged, err)
	}
	to, wanted := e.targets[keys.Queue]
	if !wanted {
		return nil
	}
	keys.Queue = to.ID
	keys.Age(e.Clock.Date().Sub(made))
	return e.publish([]*topology.Queue{to.Queue}, func(ops []byte, _ []entry.QueueID) []byte {
		return queue.AppendRemember(ops, &keys, 0)
	})
}
