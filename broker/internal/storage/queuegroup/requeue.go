package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// requeues owns the requeue ops that are proposed but not applied yet.
//
// A requeued message is ready once its op is applied. A consumer that attaches before then must not get a later
// message first. This gives two guarantees that RabbitMQ also gives. A client that closes its channel and consumes
// again gets its messages in order. A client that requeues a message gets that message before the next one. Other
// existing consumers may get later messages meanwhile.
//
// queue.AppendReturn builds a requeue op with a reason. It has nothing to do with basic.return.
type requeues struct {
	replica   *replica.Replica
	consumers *consumers

	pending map[entry.QueueID]int // the number of such ops for each queue
}

func (r *requeues) lead() { r.pending = make(map[entry.QueueID]int) }

// isPending reports whether a queue has a requeue that is not applied yet.
func (r *requeues) isPending(q entry.QueueID) bool { return r.pending[q] > 0 }

// noteRequeue counts a submitted requeue as pending until the requeue is applied.
func (r *requeues) noteRequeue(q entry.QueueID) {
	pending := r.pending // Each term has its own map.
	pending[q]++
	r.replica.Loop.After(func() {
		if pending[q]--; pending[q] == 0 {
			delete(pending, q)
		}
	})
}

// pauseUntilApplied pauses a consumer until all earlier submissions are applied.
func (r *requeues) pauseUntilApplied(id queue.ConsumerID) {
	// Each term has its own dispatcher, and the callback must use this term's.
	d := r.replica.Dispatcher
	d.Pause(id)
	r.replica.Loop.After(func() { d.Unpause(id) })
}

// abandoned holds messages of one queue whose consumer is gone.
type abandoned struct {
	queue.Change
	byLink bool // the consumer belonged to a link, such as a shovel
}

// takeBack collects the unacked messages that the callback "take" removes from the given channels. It calls the
// callback once for the channels of clients and once for the channels of links, so that it can set abandoned.byLink.
func (r *requeues) takeBack(channels []queue.ChannelID, take func(...queue.ChannelID) []queue.Change) (all []abandoned) {
	for _, byLink := range [...]bool{false, true} {
		chosen := slices.DeleteFunc(slices.Clone(channels), func(id queue.ChannelID) bool { return r.consumers.ofLinks[id] != byLink })
		for _, c := range take(chosen...) {
			all = append(all, abandoned{c, byLink})
		}
	}
	return all
}

// requeue proposes to requeue messages whose consumers are gone. A link's messages get the reason queue.Released,
// which doesn't count against the delivery limit. For a client's messages, the callback addOp chooses the reason and
// adds the op: pass requeueLost or requeueUnreceived.
func (r *requeues) requeue(changes []abandoned, addOp func(entry.QueueID, []entry.Range)) {
	if len(changes) == 0 {
		return
	}
	for _, c := range changes {
		if c.byLink {
			r.replica.OwnOps = queue.AppendReturn(r.replica.OwnOps, c.Queue, queue.Released, c.Ranges)
		} else {
			addOp(c.Queue, c.Ranges)
		}
	}
	r.replica.ProposeOwn()
	for _, c := range changes {
		r.noteRequeue(c.Queue)
	}
}

// requeueUnreceived adds the op that requeues messages whose deliveries never reached their gateway. They don't
// count against the delivery limit. This covers the messages that a closed channel still has at the leader, because
// a gateway itself requeues all messages that it has received before it closes the channel.
func (r *requeues) requeueUnreceived(q entry.QueueID, ranges []entry.Range) {
	r.replica.OwnOps = queue.AppendReturn(r.replica.OwnOps, q, queue.Released, ranges)
}

// requeueLost adds the op that requeues messages whose consumer's broker was lost. A client may have seen them, so
// their deliveries count as failed. In a queue with delayed retry they get the reason queue.Lost instead, so that
// they don't wait for the retry's delay.
func (r *requeues) requeueLost(q entry.QueueID, ranges []entry.Range) {
	why := queue.Failed
	if info, _ := r.replica.State.Queue(q); info.Settings.Retry.Enabled() {
		why = queue.Lost
	}
	r.replica.OwnOps = queue.AppendReturn(r.replica.OwnOps, q, why, ranges)
}
