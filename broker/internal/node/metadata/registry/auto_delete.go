package registry

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// autoDeleteTimeout is how long an auto-delete queue's last consumer waits for the queue's deletion.
// The deletion waits for the queue's dead letters, which may take a long time.
const autoDeleteTimeout = time.Second

// maxAbandoned limits the number of deletions that keep running after autoDeleteTimeout.
const maxAbandoned = 4096

// LastConsumerGone deletes an auto-delete queue that has lost its last consumer. The callback runs
// when the queue is deleted, or after autoDeleteTimeout.
//
// If the queue is in memory, this method deletes it. A stored queue has already been deleted by its group's leader, so
// this method only unregisters it. It must not ask the group to delete a stored queue. Such a request could reach a
// later leader, which may still have the queue, and keep it so that the consumer can reconnect.
func (e *Expiries) LastConsumerGone(id entry.QueueID, then func()) {
	then = sync.OnceFunc(then)
	spawned := e.Spawn(func() {
		defer then()
		q := e.topology.QueueByID(id)
		if q == nil || !q.AutoDelete {
			return
		}
		ctx, cancel := context.WithCancel(because(e.Context, journal.ViaAutoDelete))
		defer cancel()
		// After the timeout, the callback runs, so the consumer stops waiting. The deletion goes on, and counts as
		// abandoned until it ends, which cancels ctx. If too many deletions are abandoned already, it is cancelled at
		// once.
		timeout := time.AfterFunc(autoDeleteTimeout, func() {
			then()
			if e.abandoned.Add(1) > maxAbandoned {
				cancel()
			}
			context.AfterFunc(ctx, func() { e.abandoned.Add(-1) })
		})
		defer timeout.Stop()
		var err error
		if q.InMemory() {
			// Delete the queue only if it is unused, but even if it has messages.
			_, err = e.deleter.deleteQueue(ctx, q, true, false)
		} else {
			err = e.removals.unregisterMissing(ctx, q)
		}
		// An AMQP error is a refusal, for example because the queue has a consumer again. That needs no warning.
		var refusal *amqp.Error
		if err != nil && e.Context.Err() == nil && !errors.As(err, &refusal) {
			e.Logger.Warn("can't delete an auto-delete queue", "queue", q.Name, "vhost", q.Vhost, "err", err)
		}
	})
	if !spawned {
		then() // The broker is stopping, which deletes a queue in memory. The next leader unregisters a stored one.
	}
}

// NoteConsumer marks a stored auto-delete queue as having had a consumer. Its group then deletes the queue, unless a
// consumer attaches in time. Without the mark, a queue that never gets a consumer here would stay for ever. A migration
// needs this for a queue whose last consumer has left the old broker. For other queues NoteConsumer does nothing.
func (e *Expiries) NoteConsumer(ctx context.Context, vhost, name string) error {
	q := e.topology.Queue(vhost, name)
	if q == nil || !q.AutoDelete || q.InMemory() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	_, err := e.gateways.Get(q.Group).SubmitAndWait(ctx, queue.AppendNoteConsumer(raftgroup.TakeOps(), q.ID))
	return err
}
