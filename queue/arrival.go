package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
)

// arrival is the extra state of a queue that was relocated here from another group.
type arrival struct {
	number   uint64 // distinguishes the queue from an earlier queue with the same id
	since    int64  // time of the batch that held the op Adopt
	complete bool   // the op Arrived was applied
	// hasEpoch is true if the op TakeOver brought the queue. The field "number" is then the relocation's epoch,
	// which is higher for each later relocation: see handover.go.
	hasEpoch bool
	// awaitsDelayed is true until the op DelayedArrived, if the former group had delayed messages.
	awaitsDelayed bool
	// limits holds, for each priority level (by rank), the last message id in the former group.
	limits []entry.MessageID
	// arrivedIDs holds the former ids of the messages that have arrived. While the op HandOver keeps the queue frozen,
	// it holds the messages that were unacked in the former group.
	arrivedIDs idset.Set
	producers  []formerProducer // sorted by key: see former_producers.go
}

// arriving reports whether the queue still expects messages from its former group.
func (q *queueState) arriving() bool { return q.arrival != nil && !q.arrival.complete }

// withheld reports whether a message must wait because older messages may still arrive. New messages wait. With a
// single active consumer or with order by key (GroupHeader), all messages wait.
func (q *queueState) withheld(id uint64) bool {
	if !q.arriving() {
		return false
	}
	if q.settings.SingleActive || q.settings.GroupHeader != "" {
		return true
	}
	lastFormerID := uint64(q.arrival.limits[q.rankOf(id)])
	return id > lastFormerID
}

// mayDie reports whether a ready message may expire or be dropped from the head now. A message that is withheld may
// do neither, because older messages must be dead-lettered first. Nor may a message of a queue that is leaving this
// group (see AppendDepart), or is frozen.
func (q *queueState) mayDie(id uint64) bool { return !q.departed && !q.fence.frozen && !q.withheld(id) }

// rankOf returns the rank of the priority level that a message belongs to (see levelOf).
func (q *queueState) rankOf(id uint64) int {
	if rank := id >> rankShift; rank <= uint64(len(q.lower)) {
		return int(rank)
	}
	return 0
}

// number returns a value that distinguishes the queue from earlier queues with the same id. The
// value is 0 if the queue was created in this group.
func (q *queueState) number() uint64 {
	if q.arrival == nil {
		return 0
	}
	return q.arrival.number
}

// AppendArrived appends the op Arrived, which says that all ready messages of the former group have
// reached this group.
func AppendArrived(dst []byte, q entry.QueueID) []byte { return appendOp(dst, Arrived, q) }

// adopt creates a queue that is relocated here from another group. It never replaces an existing queue,
// because a late Adopt op may find that queue already in use. A stale queue must first be removed
// with the op Abandon.
func (m *Machine) adopt(ordinal int, op *Op, fx *Effects) error {
	settings, err := op.Settings()
	if err != nil {
		return err
	}
	if m.queues.find(op.Queue) != nil {
		fx.report(ordinal, op, Exists)
		// A malformed op is an error even if it changes nothing.
		return checkAdopted(op, settings)
	}
	q := m.queues.add(op.Queue, settings)
	fx.Created = append(fx.Created, op.Queue)
	err = q.restoreAdopted(op.arrival, m.current.now)
	// Add the queue's records of dead letters and tracked publishes to the group's total.
	m.receipts.count(q, 1)
	return err
}

// arrived tells the dispatcher about the messages that an entry has brought from former groups (fx.Relocated), and
// about the queues that got the op Arrived (fx.Arrived).
func (d *Dispatcher) arrived(fx *Effects) {
	for _, m := range fx.Relocated {
		dq, id := d.open(m.Queue), uint64(m.Message)
		if dq == nil || !dq.state.has(id) {
			continue
		}
		d.owners.admitRelocated(dq, id)
		// The message may have been requeued too often in the former group.
		if dq.state.settings.LimitsDeliveries {
			d.remover.removeByDeliveryCount(dq, entry.Range{First: m.Message, Last: m.Message})
		}
	}
	for _, q := range fx.Arrived {
		if dq := d.find(q); dq != nil {
			// The consumers have had time to reattach, so the choice of a single active consumer becomes final.
			d.single.confirmArrived(dq)
		}
	}
}
