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
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// autoDeleteTimeout is how long an auto-delete queue's last consumer waits for the queue's deletion.
// The deletion waits for the queue's dead letters, which may take a long time.
const autoDeleteTimeout = time.Second

// maxAbandoned limits the number of deletions that keep running after autoDeleteTimeout.
const maxAbandoned = 4096

// LastConsumerGone deletes an auto-delete queue in memory that has lost its last consumer. The callback runs
// when the queue is deleted, or after autoDeleteTimeout.
//
// It leaves a stored queue to its group's leader. A request to delete that could reach a later leader, which keeps the
// queue so that the consumer can reconnect.
func (e *Expiries) LastConsumerGone(id entry.QueueID, then func()) {
	e.endAutoDelete(id, then, func(ctx context.Context, q *topology.Queue) error {
		if !q.InMemory() {
			return nil
		}
		// Delete the queue only if it is unused, but even if it has messages.
		_, err := e.deleter.deleteQueue(ctx, q, true, false)
		return err
	})
}

// AutoDeleted unregisters a stored auto-delete queue that its group has deleted. The fence is from before that
// deletion. The callback runs as that of LastConsumerGone.
//
// While the fence holds, AutoDeleted doesn't ask the group. That request would wait for the hold of a move, and the
// hold waits for the reply to the last consumer.
func (e *Expiries) AutoDeleted(id entry.QueueID, fence topology.Fence, then func()) {
	e.endAutoDelete(id, then, func(ctx context.Context, q *topology.Queue) error {
		if err := e.removals.unregister(ctx, q, fence); err != nil || e.topology.QueueByID(id) == nil {
			return err
		}
		// The Reconciler has assumed a crash, and has recreated the queue. It stays only if clients have used it since.
		_, err := e.deleter.deleteQueue(ctx, q, true, true)
		return err
	})
}

// endAutoDelete runs the function "end" in the background, if the queue is registered as auto-delete.
func (e *Expiries) endAutoDelete(id entry.QueueID, then func(), end func(context.Context, *topology.Queue) error) {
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
		err := end(ctx, q)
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
