package registry

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Deleter owns the deletions of queues and vhosts that a client or an operator asks for. It deletes each queue
// in its group, and then unregisters it.
type Deleter struct {
	topology Topology
	gateways *base.Table[entry.GroupID, *gateway.Client]
	journal  Journal
	contents *Contents
	removals *Removals
}

// DeleteQueue removes q from its group and then from the registry. A crash in between leaves the
// queue registered but empty; in that case the deletion was never confirmed. As in RabbitMQ,
// the returned number leaves out the unacked messages. Unlike there, those forbid a deletion with if-empty.
//
// DeleteQueue may return an if-unused or if-empty error although the caller has set neither condition. That happens
// if this broker is so slow between the two steps that the Reconciler assumes a crash and recreates the queue, and
// a client then uses the new queue. The old messages are deleted in that case, but the new queue stays.
//
// If ctx ends first, the request is not resent to a later leader. The current leader may still have
// deleted the queue. If so, a background check unregisters the queue, because a queue that is
// registered but missing from its group would accept publishes and drop them.
func (d *Deleter) DeleteQueue(ctx context.Context, q *topology.Queue, ifUnused, ifEmpty bool) (uint64, error) {
	ready, err := d.deleteQueue(ctx, q, ifUnused, ifEmpty)
	if err != nil && ctx.Err() != nil {
		// The journal would name the broker as the author of the background removal, so record who has asked.
		d.journal.RecordUnfinishedDeletion(ctx, q)
		d.removals.unregisterLater(q)
	}
	return ready, err
}

// deleteQueue deletes q in its group, unregisters it, and returns the number of deleted messages. It begins again if a
// repair by the Reconciler has come between these two steps.
func (d *Deleter) deleteQueue(ctx context.Context, q *topology.Queue, ifUnused, ifEmpty bool) (ready uint64, err error) {
	for {
		q = current(d.topology, q)
		// Without a gateway to the queue's group, this broker has nothing to delete from.
		if d.gateways.Get(q.Group) == nil {
			return 0, nil
		}
		fence := repairFence(d.topology) // It keeps unregister from removing a queue that a repair has recreated.
		n, err := d.deleteFrom(ctx, q, ifUnused, ifEmpty)
		ready += n // Add to the messages that earlier attempts have deleted. n is 0 after an error.
		if err != nil {
			return 0, err
		}
		if err := d.removals.unregister(ctx, q, fence); err != nil {
			return ready, err
		}
		if d.topology.QueueByID(q.ID) == nil {
			return ready, nil
		}
		// The queue is still registered: the Reconciler has assumed a crash between the two steps, and has
		// recreated the queue. Clients may have used the queue since, and the request did not cover their messages.
		// So delete the queue again only if it is unused and empty.
		ifUnused, ifEmpty = true, true
	}
}

// deleteFrom deletes a queue from its group.
func (d *Deleter) deleteFrom(ctx context.Context, q *topology.Queue, ifUnused, ifEmpty bool) (uint64, error) {
	// Some messages are still in another group: see package upgrade.
	if q.Former != 0 && (ifUnused || ifEmpty) {
		return 0, amqp.PreconditionFailed("queue '%s' in vhost '%s' is still moving to another group", q.Name, q.Vhost)
	}
	ready, err := d.gateways.Get(q.Group).Requests.Delete(ctx, q.ID, ifUnused, ifEmpty)
	switch {
	case errors.Is(err, groupmsg.ErrInUse):
		return 0, topology.QueueInUse(q.Vhost, q.Name)
	case errors.Is(err, groupmsg.ErrNotEmpty):
		return 0, topology.QueueNotEmpty(q.Vhost, q.Name)
	case errors.Is(err, groupmsg.ErrDeadLettering):
		return 0, amqp.PreconditionFailed("queue '%s' in vhost '%s' has dead letters that wait for their targets", q.Name, q.Vhost)
	case err != nil:
		return 0, err
	}
	return ready, nil
}
