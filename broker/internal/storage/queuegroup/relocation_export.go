package queuegroup

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file answers the requests that a relocation sends to a queue's former group. The answers let the new group
// rebuild ("adopt") the queue: its settings, the expiries of its messages, and its delayed messages.

// adoptBytes limits the ops in a reply to MsgAdopt: once they have this size, no further queue is added. The ops
// become one entry in the new group, and the publishers of all those queues wait for that entry. Deduplication keys
// can make the ops large.
const adoptBytes = 1 << 20

func (rel *relocations) serveAdopt(m *gateway.Message, reply func(*gateway.Message)) {
	reply(gateway.NewAdoptReply(rel.adoptOps(m)))
}

// adoptOps returns the ops that create queues in their new group, without their messages. The request asks for the op
// TakeOver if the relocation has sealed the queues, and otherwise for the op Adopt.
//
// adoptOps also returns the queues that it leaves out: those that don't exist, and all further queues once the ops have
// reached adoptBytes. For TakeOver, it also leaves out a queue that is not sealed for this relocation, or whose
// messages hold deduplication keys. Such a key is freed when its message leaves the queue, and the new group would not
// learn of an ack here.
func (rel *relocations) adoptOps(m *gateway.Message) (ops []byte, missing []entry.QueueID) {
	// The number identifies the relocation.
	appendOp, number := rel.replica.State.AppendAdopt, m.AdoptNumber()
	if m.IsTakeOver() {
		appendOp = rel.replica.State.AppendTakeOver
	}
	ops = raftgroup.TakeOps()
	for _, q := range m.Queues() {
		taken := len(ops) < adoptBytes
		if taken {
			ops, taken = appendOp(ops, q, number)
		}
		if !taken {
			missing = append(missing, q)
			continue
		}
		// These ops copy the deduplication keys that the queue remembers.
		ops = rel.replica.State.AppendWindows(ops, q, number, rel.replica.Time())
	}
	return ops, missing
}

// expiries returns the messages' remaining times to live, for the reply to MsgExpiries. Each value is the time in
// milliseconds plus 1, which keeps 0 free for "no expiry". It also returns each message's retry state: how often it
// was requeued, and how long it must still wait for its next delivery.
func (rel *relocations) expiries(q entry.QueueID, ranges []entry.Range) (left []uint64, retries []queue.RetryState) {
	now := rel.replica.Time()
	for _, r := range ranges {
		for id := r.First; id <= r.Last; id++ {
			n := uint64(0)
			if at, expires := rel.replica.State.Expiry(q, id); expires {
				// Round up to whole milliseconds, so that no message expires early.
				n = uint64((max(time.Duration(at-now), 0)+time.Millisecond-1)/time.Millisecond) + 1
			}
			left, retries = append(left, n), append(retries, rel.replica.State.RetryState(q, id, now))
		}
	}
	return left, retries
}

// delayedReply answers a MsgDelayed with the next delayed messages of a queue that has left this group.
func (rel *relocations) delayedReply(m *gateway.Message) *gateway.Message {
	number, first := m.Delayed()
	return gateway.NewDelayedReply(rel.replica.Time(), rel.replica.State.DepartedDelayed(m.Queue, number, first, gateway.MaxDelayed))
}
