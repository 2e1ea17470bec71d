package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// An auto-delete queue must not be deleted before it has had a consumer. Consumers exist only in the leader's
// memory, so a new leader would not know of earlier ones. The op NoteConsumer therefore records in the log that the
// queue has had a consumer. That fact is stored in the queue's settings, so checkpoints contain it, and a relocated
// queue takes it along. Package queuegroup decides when to delete the queue.

// AppendNoteConsumer appends an op that sets Settings.HadConsumer of an auto-delete queue. The op needs format level 6.
func AppendNoteConsumer(dst []byte, q entry.QueueID) []byte { return appendOp(dst, NoteConsumer, q) }

// noteConsumer applies the op NoteConsumer.
func (q *queueState) noteConsumer(fx *Effects) {
	if q.settings.AutoDelete && !q.settings.HadConsumer {
		q.settings.HadConsumer = true
		fx.Configured = append(fx.Configured, q.id)
	}
}
