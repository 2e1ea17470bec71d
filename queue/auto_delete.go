package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// An auto-delete queue must not end before it has had a consumer. Consumers exist only in the leader's memory, so
// the log records the first one. The record is a part of the queue's settings. So checkpoints have it, and it follows
// the queue to another group. Package queuegroup decides when the queue ends.

// AppendNoteConsumer appends an op that sets Settings.HadConsumer of an auto-delete queue. The op needs format level 6.
func AppendNoteConsumer(dst []byte, q entry.QueueID) []byte { return appendOp(dst, NoteConsumer, q) }

// noteConsumer applies the op NoteConsumer.
func (q *queueState) noteConsumer(fx *Effects) {
	if q.settings.AutoDelete && !q.settings.HadConsumer {
		q.settings.HadConsumer = true
		fx.Configured = append(fx.Configured, q.id)
	}
}
