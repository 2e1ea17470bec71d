package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// requeues owns the requeue ops that are proposed but not applied yet.
//
// A requeued message is ready once its op is applied. A consumer that attaches before then must not
// get a later message first. This gives two guarantees that RabbitMQ also gives. A client that closes
// its channel and consumes again gets its messages in order. A client that requeues a message gets
// that message before the next one. Other existing consumers may get later messages meanwhile.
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
	d := r.replica.Dispatcher
	d.Pause(id)
	r.replica.Loop.After(func() { d.Unpause(id) })
}

// abandoned holds messages of one queue whose consumer is gone.
type abandoned struct {
	queue.Change
	byLink bool
}

// takeBack returns the messages that the function takes from the channels. It calls the function once
// for the channels of clients, and once for those of links.
func (r *requeues) takeBack(channels []queue.ChannelID, take func(...queue.ChannelID) []queue.Change) (all []abandoned) {
	for _, byLink := range [...]bool{false, true} {
		chosen := slices.DeleteFunc(slices.Clone(channels), func(id queue.ChannelID) bool { return r.consumers.ofLinks[id] != byLink })
		for _, c := range take(chosen...) {
			all = append(all, abandoned{c, byLink})
		}
	}
	return all
}

// requeue proposes to requeue messages whose consumers are gone. The function adds the op for a
// client's messages: it is requeueLost or requeueUnreceived.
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

// requeueUnreceived adds the op that requeues messages whose deliveries never reached their gateway. They
// don't count against the delivery limit. A gateway itself requeues all that it has received, before it
// closes a channel.
func (r *requeues) requeueUnreceived(q entry.QueueID, ranges []entry.Range) {
	r.replica.OwnOps = queue.AppendReturn(r.replica.OwnOps, q, queue.Released, ranges)
}

// requeueLost adds the op that requeues messages whose broker was lost, so that a client may have seen
// them. In a queue with delayed retry, such a message neither fails nor pauses.
func (r *requeues) requeueLost(q entry.QueueID, ranges []entry.Range) {
	why := queue.Failed
	if info, _ := r.replica.State.Queue(q); info.Settings.Retry.Enabled() {
		why = queue.Lost
	}
	r.replica.OwnOps = queue.AppendReturn(r.replica.OwnOps, q, why, ranges)
}
