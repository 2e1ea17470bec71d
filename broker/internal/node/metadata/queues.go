package metadata

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// DeclareQueue registers a queue that does not exist yet.
//
// The queue is created in its group before it is registered; otherwise an early publish would be
// dropped. A crash in between leaves an unregistered queue in the group. Reconcile removes that
// queue when a standalone broker starts. It also runs once a minute, and removes the queue once two
// of those runs have found it. A fence keeps a late registration from following that removal.
func (m *Store) DeclareQueue(ctx context.Context, wanted topology.Queue) (*topology.Queue, bool, error) {
	return m.DeclareQueueWithin(ctx, m.MQTTLimits(), wanted)
}

// DeclareQueueWithin is like DeclareQueue, with other limits on MQTT's state than this broker's.
func (m *Store) DeclareQueueWithin(ctx context.Context, limits mqttstate.Limits, wanted topology.Queue) (*topology.Queue, bool, error) {
	if q := m.Queue(wanted.Vhost, wanted.Name); q != nil {
		return q, false, nil
	}
	if err := m.awaitRoom(ctx, topology.Growth{}); err != nil {
		return nil, false, err
	}
	if full := m.checkLimit(&wanted).Refusal(wanted.Vhost); full != nil {
		return nil, false, full
	}
	wanted.ID = entry.QueueID(base.RandomID())
	m.View(func(s *topology.State) { s.WithPolicies(&wanted) })
	group, assigned := m.assign(&wanted)
	defer assigned()
	wanted.Group = group
	if wanted.Group >= entry.Volatile {
		wanted.Broker, wanted.Boot = m.Layout.Self(), m.Boot
	}
	g, fence := m.Gateways.Get(wanted.Group), m.repairFence()
	ops := queue.AppendCreate(raftgroup.TakeOps(), wanted.ID, m.Settings(&wanted))
	if _, err := g.SubmitAndWait(ctx, ops); err != nil {
		return nil, false, err
	}
	result, err := m.register(ctx, &wanted, fence, limits)
	if err != nil {
		return nil, false, err
	}
	if result.Code == topology.OK && result.Queue != nil {
		m.Counters.QueuesCreated.Add(1)
		m.warnOfDrops(result.Queue)
		return result.Queue, true, nil
	}
	// Another client declared the queue first, its vhost is gone, a limit is reached, or the fence has failed.
	g.Submit(&gateway.Submission{Ops: queue.AppendDelete(raftgroup.TakeOps(), wanted.ID, false)})
	if refusal := result.Refusal(wanted.Vhost); refusal != nil {
		return nil, false, refusal
	}
	if result.Queue == nil { // The name is free.
		return m.DeclareQueueWithin(ctx, limits, wanted)
	}
	return result.Queue, false, nil
}

// register enters a queue into the topology.
func (m *Store) register(ctx context.Context, wanted *topology.Queue, fence topology.Fence, limits mqttstate.Limits) (topology.OpResult, error) {
	ops, err := topology.AppendDeclareQueue(fencedOps(fence), wanted)
	if err != nil {
		return topology.OpResult{}, err
	}
	results, err := m.Change(ctx, withLimits(ops, limits))
	if err != nil {
		return topology.OpResult{}, err
	}
	result := results[0]
	if result.Code == topology.Fenced { // The topology shows whether the name is still free.
		result = topology.OpResult{Code: topology.Exists}
	}
	if result.Queue == nil {
		result.Queue = m.Queue(wanted.Vhost, wanted.Name)
	}
	return result, nil
}

func (m *Store) checkLimit(wanted *topology.Queue) (result topology.OpResult) {
	m.View(func(s *topology.State) { result = s.CheckQueueLimit(wanted) })
	return result
}

func (m *Store) Queue(vhost, name string) (q *topology.Queue) {
	m.View(func(s *topology.State) { q = s.RegisteredQueue(vhost, name) })
	return q
}

func (m *Store) queueByID(id entry.QueueID) (q *topology.Queue) {
	m.View(func(s *topology.State) { q = s.QueueByID(id) })
	return q
}

// DeleteQueue removes q from its group and then from the registry. A crash in between leaves the
// queue registered but empty; in that case the deletion was never confirmed. As in RabbitMQ,
// unacked messages don't count for the if-empty condition and for the returned number.
//
// If ctx ends first, the request is not resent to a later leader. The current leader may still have
// deleted the queue. If so, a background check unregisters the queue, because a queue that is
// registered but missing from its group would accept publishes and drop them.
func (m *Store) DeleteQueue(ctx context.Context, q *topology.Queue, ifUnused, ifEmpty bool) (uint64, error) {
	ready, err := m.deleteQueue(ctx, q, ifUnused, ifEmpty)
	if err != nil && ctx.Err() != nil {
		m.recordUnfinished(ctx, q)
		m.unregisterLater(q)
	}
	return ready, err
}

func (m *Store) deleteQueue(ctx context.Context, q *topology.Queue, ifUnused, ifEmpty bool) (ready uint64, err error) {
	for {
		q = m.current(q)
		if m.Gateways.Get(q.Group) == nil {
			return 0, nil
		}
		if m.isHeld(q) { // Wait: the queue may be about to get messages in another group.
			if err := m.AwaitUnheld(ctx, q.ID); err != nil {
				return 0, err
			}
			continue
		}
		fence := m.repairFence()
		n, err := m.deleteFrom(ctx, q, ifUnused, ifEmpty)
		ready += n
		if _, isRefusal := errors.AsType[*amqp.Error](err); isRefusal && m.current(q).Epoch != q.Epoch {
			continue // A relocation has begun since, and a group refuses any condition for a queue that it has sealed.
		}
		if err != nil {
			return 0, err
		}
		if m.current(q).Group != q.Group || m.isHeld(q) {
			continue
		}
		if err := m.unregister(ctx, q, fence); err != nil || m.queueByID(q.ID) == nil {
			return ready, err
		}
		// The group's leader took the deletion for unfinished, and has recreated the queue. Clients may have
		// used the queue since, and the request did not cover their messages.
		ifUnused, ifEmpty = true, true
	}
}

// AwaitUnheld waits until a queue's publishers no longer wait for it to change groups.
func (m *Store) AwaitUnheld(ctx context.Context, id entry.QueueID) error {
	return m.Await(ctx, func(s *topology.State) bool {
		q := s.QueueByID(id)
		return q == nil || q.Next == 0
	})
}

// isHeld reports whether q's publishers are waiting for q to change groups.
func (m *Store) isHeld(q *topology.Queue) bool {
	now := m.queueByID(q.ID)
	return now != nil && now.Next != 0
}

// deleteFrom deletes a queue from its group. The former group is asked first. A consumer or a message leaves
// that group only after it has reached the new one, so neither is missed.
func (m *Store) deleteFrom(ctx context.Context, q *topology.Queue, ifUnused, ifEmpty bool) (uint64, error) {
	left, err := m.formerCountsAs(ctx, q, gateway.OfClients)
	switch {
	case err != nil:
		return 0, err
	case ifUnused && left.Consumers > 0:
		return 0, topology.QueueInUse(q.Vhost, q.Name)
	case ifEmpty && left.Ready+left.Unacked+left.Delayed > 0: // Unacked messages may be in transit to the new group.
		return 0, topology.QueueNotEmpty(q.Vhost, q.Name)
	}
	ready, err := m.Gateways.Get(q.Group).Requests.Delete(ctx, q.ID, ifUnused, ifEmpty)
	switch {
	case errors.Is(err, gateway.ErrInUse):
		return 0, topology.QueueInUse(q.Vhost, q.Name)
	case errors.Is(err, gateway.ErrNotEmpty):
		return 0, topology.QueueNotEmpty(q.Vhost, q.Name)
	case errors.Is(err, gateway.ErrDeadLettering):
		return 0, amqp.PreconditionFailed("queue '%s' in vhost '%s' has dead letters that wait for their targets", q.Name, q.Vhost)
	case err != nil:
		return 0, err
	}
	return ready + left.Ready + left.Delayed, nil
}

// PurgeQueue removes the ready messages of q and returns their number.
func (m *Store) PurgeQueue(ctx context.Context, q *topology.Queue) (uint64, error) {
	q = m.current(q)
	g := m.Gateways.Get(q.Group)
	if g == nil {
		return 0, nil
	}
	left := uint64(0)
	if q.Former != 0 {
		var err error
		if left, err = m.Gateways.Get(q.Former).Requests.Purge(ctx, q.ID); err != nil && !errors.Is(err, queue.ErrNoQueue) {
			return 0, err
		}
	}
	n, err := g.Requests.Purge(ctx, q.ID)
	if err == nil {
		m.recordPurge(ctx, q, left+n)
	}
	return left + n, err
}

// formerCounts returns q's message and consumer counts in its former group.
func (m *Store) formerCounts(ctx context.Context, q *topology.Queue) (gateway.QueueCounts, error) {
	return m.formerCountsAs(ctx, q, gateway.Strict)
}

func (m *Store) formerCountsAs(ctx context.Context, q *topology.Queue, r gateway.Reading) (gateway.QueueCounts, error) {
	if q.Former == 0 {
		return gateway.QueueCounts{}, nil
	}
	left, err := m.Gateways.Get(q.Former).Requests.CountAs(ctx, q.ID, r)
	if errors.Is(err, queue.ErrNoQueue) {
		err = nil
	}
	return left, err
}

func (m *Store) QueueCounts(ctx context.Context, q *topology.Queue, r gateway.Reading) (ready uint64, consumers int, err error) {
	counts, err := m.countedAs(ctx, q, r)
	return counts.Ready, counts.Consumers, err
}

// MessageCount returns the number of q's ready, unacked and delayed messages. During a relocation, a
// message in transit may be counted twice. No message is missed, because the former group is asked first.
func (m *Store) MessageCount(ctx context.Context, q *topology.Queue) (uint64, error) {
	q = m.current(q)
	former, err := m.formerCounts(ctx, q)
	g := m.Gateways.Get(q.Group)
	if err != nil || g == nil {
		return 0, err
	}
	counts, err := g.Requests.Count(ctx, q.ID)
	return former.Ready + former.Unacked + former.Delayed + counts.Ready + counts.Unacked + counts.Delayed, err
}

func (m *Store) counted(ctx context.Context, q *topology.Queue) (gateway.QueueCounts, error) {
	return m.countedAs(ctx, q, gateway.Strict)
}

func (m *Store) countedAs(ctx context.Context, q *topology.Queue, r gateway.Reading) (gateway.QueueCounts, error) {
	q = m.current(q)
	g := m.Gateways.Get(q.Group)
	if g == nil {
		return gateway.QueueCounts{}, nil
	}
	counts, err := g.Requests.CountAs(ctx, q.ID, r)
	if err == nil && q.Former != 0 {
		var left gateway.QueueCounts
		left, err = m.formerCounts(ctx, q)
		counts.Ready += left.Ready
	}
	return counts, err
}

// maxUnregistered is the maximum number of queues that one submission removes from the topology.
const maxUnregistered = 1000

// DeleteMemoryQueues unregisters a broker's in-memory queues, except those of the broker process
// with the given boot id. Each of the other queues was lost when the process that held it ended.
func (m *Store) DeleteMemoryQueues(ctx context.Context, broker string, boot uint64) error {
	return m.deleteMemoryQueues(ctx, m.Layout.VolatileGroup(broker), boot, topology.Fence{})
}

// DeleteLostQueues unregisters all in-memory queues of a broker that the topology's leader of the given
// term can't reach. It has no effect in a later term, because the broker may have reached that term's leader.
func (m *Store) DeleteLostQueues(ctx context.Context, group entry.GroupID, term uint64) error {
	return m.deleteMemoryQueues(ctx, group, 0, topology.TermFence(term))
}

func (m *Store) deleteMemoryQueues(ctx context.Context, group entry.GroupID, boot uint64, fence topology.Fence) error {
	var gone []*topology.Queue
	m.View(func(s *topology.State) {
		if s.QueuesIn(group) > 0 {
			gone = slices.DeleteFunc(s.AllQueues(), func(q *topology.Queue) bool { return q.Group != group || q.Boot == boot })
		}
	})
	for part := range slices.Chunk(gone, maxUnregistered) {
		ops := fencedOps(fence)
		for _, q := range part {
			ops = topology.AppendDeleteQueue(ops, q.Vhost, q.Name, q.ID)
		}
		// Don't retry in the background: the broker may reconnect meanwhile, and must then keep its queues.
		if _, err := m.commit(because(ctx, journal.ViaBroker), ops); err != nil {
			return err
		}
	}
	return nil
}

// GiveUpIfEmpty ends the requests to a lost broker's group of in-memory queues, unless one of them is still registered.
func (m *Store) GiveUpIfEmpty(group entry.GroupID) (isEmpty bool) {
	client := m.Gateways.Get(group)
	m.View(func(s *topology.State) {
		isEmpty = s.QueuesIn(group) == 0
		if isEmpty {
			client.MarkGone()
		}
	})
	client.EndGone()
	return isEmpty
}

// revive undoes GiveUpIfEmpty for the groups of new queues. REQUIRES: the topology's write lock is held.
func (m *Store) revive(added []*topology.Queue) {
	for _, q := range added {
		if client := m.Gateways.Get(q.Group); client != nil && client.Revive() {
			m.Observer.OnRevived(q.Broker, q.Group)
		}
	}
}

// autoDeleteTimeout is how long an auto-delete queue's last consumer waits for the queue's deletion.
// The deletion waits for the queue's dead letters, which may take a long time.
const autoDeleteTimeout = time.Second

// maxAbandoned limits the number of deletions that keep running after autoDeleteTimeout.
const maxAbandoned = 4096

// LastConsumerGone deletes an auto-delete queue that has lost its last consumer. The callback runs
// when the queue is deleted, or after autoDeleteTimeout. A stored queue is only unregistered, and only if
// its group has deleted it: a request from here could reach a later leader, which may be waiting for a consumer.
func (m *Store) LastConsumerGone(id entry.QueueID, then func()) {
	then = sync.OnceFunc(then)
	spawned := m.Spawn(func() {
		defer then()
		q := m.queueByID(id)
		if q == nil || !q.AutoDelete {
			return
		}
		ctx, cancel := context.WithCancel(because(m.Context, journal.ViaAutoDelete))
		defer cancel()
		timeout := time.AfterFunc(autoDeleteTimeout, func() {
			then()
			if m.abandoned.Add(1) > maxAbandoned {
				cancel()
			}
			context.AfterFunc(ctx, func() { m.abandoned.Add(-1) })
		})
		defer timeout.Stop()
		var err error
		if q.InMemory() {
			_, err = m.deleteQueue(ctx, q, true, false)
		} else {
			err = m.unregisterMissing(ctx, q)
		}
		var precondition *amqp.Error
		if err != nil && m.Context.Err() == nil && !errors.As(err, &precondition) {
			m.Logger.Warn("can't delete an auto-delete queue", "queue", q.Name, "vhost", q.Vhost, "err", err)
		}
	})
	if !spawned {
		then() // The broker is stopping, which deletes a queue in memory. The next leader unregisters a stored one.
	}
}

// Leads reports whether this broker leads q's group or holds q in memory. If so, this broker counts q
// in its metrics.
func (m *Store) Leads(q *topology.Queue) bool {
	if q.Broker != "" {
		return q.Broker == m.Layout.Self()
	}
	w := m.Gateways.Get(q.Group)
	return w != nil && w.IsLocal()
}

// discard drops the contents of unregistered queues from the groups that this broker leads. It is
// needed for queues that are deleted together with their vhost, connection or broker. After
// DeleteQueue nothing is left to drop. The second argument lists the deleted vhosts.
//
// REQUIRES: the topology's write lock is held. So if the dead-letter worker misses a queue in the
// topology and then asks the queue's group, the group already has the queue's last record.
func (m *Store) discard(queues []*topology.Queue, vhosts []string) {
	if len(queues) > 0 {
		if g := m.Groups.Get(m.MemoryGroup()); g != nil {
			g.ReportLost(queues)
		}
	}
	for _, q := range queues {
		if m.Leads(q) {
			m.Counters.QueuesDeleted.Add(1)
		}
		for _, id := range []entry.GroupID{q.Group, q.Next, q.Former} {
			if g := m.Groups.Get(id); g != nil && id != entry.Topology {
				g.Discard(q)
			}
		}
	}
	for _, vhost := range vhosts {
		for _, g := range m.Groups.All() {
			g.DiscardDeadLetters(vhost)
		}
	}
}
