package metadata

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Expired unregisters a queue that its group has deleted as unused (x-expires).
func (m *Store) Expired(id entry.QueueID) {
	m.Spawn(func() {
		q := m.queueByID(id)
		if q == nil { // Its declare may still be registering it.
			m.Deleted(id)
			return
		}
		m.Logger.Info("an unused queue was deleted", "queue", q.Name, "vhost", q.Vhost)
		ctx, cancel := context.WithTimeout(because(m.Context, journal.ViaExpiry), removalTimeout)
		defer cancel()
		// Ask the group again: this broker may have been paused while the next leader recreated the queue.
		if err := m.unregisterMissing(ctx, q); err != nil && m.Context.Err() == nil {
			m.unregisterLater(q)
			m.Logger.Warn("a deleted queue is still registered", "queue", q.Name, "vhost", q.Vhost, "err", err)
		}
	})
}

// NoteConsumer makes a stored auto-delete queue count as having had a consumer. So it ends unless one comes in time.
// For other queues it does nothing.
func (m *Store) NoteConsumer(ctx context.Context, vhost, name string) error {
	q := m.Queue(vhost, name)
	if q == nil || !q.AutoDelete || q.InMemory() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	_, err := m.Gateways.Get(q.Group).SubmitAndWait(ctx, queue.AppendNoteConsumer(raftgroup.TakeOps(), q.ID))
	return err
}

// Deleted is called when a group led by this broker has deleted a queue for a client. Normally the
// client's broker unregisters the queue. Deleted does so too, in case the client's broker was partitioned.
// If the queue stayed registered, publishes to it would be dropped until the next run of Reconcile.
func (m *Store) Deleted(id entry.QueueID) {
	time.AfterFunc(removalTimeout, func() {
		q := m.queueByID(id)
		if q != nil {
			m.unregisterLater(q)
		}
	})
}

// finishExpiries unregisters queues that the group's previous leader deleted as unused but did not
// unregister. Queues are created before they are registered, so a registered queue that is missing
// from its group must have been deleted.
func (m *Store) finishExpiries(g *queuegroup.Group) {
	var ending []entry.QueueID
	m.View(func(s *topology.State) {
		for _, q := range s.UnsortedQueues() {
			if q.Group == g.ID() && (q.Argument("x-expires") != nil || (q.AutoDelete && !q.InMemory())) {
				ending = append(ending, q.ID)
			}
		}
	})
	if len(ending) == 0 {
		return
	}
	left, _ := raftgroup.AskReadOnly(m.Context, g.Loop(), func() []entry.QueueID { // After an error, the next leader does this.
		return slices.DeleteFunc(ending, func(id entry.QueueID) bool {
			_, there := g.State().Queue(id)
			return there
		})
	})
	slices.Sort(left)
	for _, id := range left {
		m.Spawn(func() { m.finishExpiry(g.ID(), id) })
	}
}

// finishExpiry catches up with the topology and calls Store.Expired, unless the queue has changed groups.
func (m *Store) finishExpiry(g entry.GroupID, id entry.QueueID) {
	ctx, cancel := context.WithTimeout(m.Context, gateway.CallTimeout)
	defer cancel()
	if m.CatchUp(ctx) != nil {
		return // The next run of Reconcile recreates the queue.
	}
	q := m.queueByID(id)
	if q != nil && q.Group == g {
		m.Expired(id)
	}
}
