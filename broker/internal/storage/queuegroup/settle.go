package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// An ack, or a nack with requeue, arrives as a submission that holds the ops to change the queue.
// The submission's Settlements tell the dispatcher which channel has the messages:
//
//	NoteSettled     runs before the group's loop gets the submission, and frees the channel's prefetch
//	AwaitRequeued   runs once the loop has it, and pauses the channel's consumers until a requeue is applied
//
// If the queue has a dead-letter exchange, a rejection without requeue comes as a request instead of
// a submission: see Group.reject.

// NoteSettled removes the messages that m settles or requeues from their channels. It also adds
// the publishes of m to the forecast.
//
// A resuming session repeats submissions that may have been lost. NoteSettled skips a submission that
// is already applied. Such a submission may have requeued a message that has since been delivered to
// the same channel again. A submission that is not applied yet may settle messages that no channel
// holds under this leader. Those messages must not be delivered: see Dispatcher.Resubmitted.
func (g *Group) NoteSettled(from *gateway.Session, m *gateway.Message) {
	g.extendForecast(from, m)
	if !from.Ready() {
		if seq, _, _ := g.state.Session(from.ID()); m.SubmittedSeq() <= seq {
			return
		}
		g.dispatcher.Resubmitted(m.SubmittedOps())
	}
	for i, s := range m.Settlements {
		if s.Dependent {
			continue // The dispatcher learns of it only when its op has removed the messages.
		}
		if from.Ready() { // Skip a repeated submission: another leader may already have counted it.
			g.countAcked(&m.Settlements[i])
		}
		switch {
		case s.Requeued:
			g.dispatcher.Requeue(s.Channel, s.Queue, s.Ranges)
			g.requeueUnwritten(s)
		case s.Rejected:
			g.countDropped(g.record(s.Queue), queue.Rejected, g.dispatcher.SettleAs(s.Channel, s.Queue, s.Ranges, figures.Rejected))
		case s.NotByAck:
			g.dispatcher.SettleAs(s.Channel, s.Queue, s.Ranges, figures.TakenWithoutAck)
		default:
			g.dispatcher.Settle(s.Channel, s.Queue, s.Ranges)
		}
	}
}

// requeueUnwritten handles requeued no-ack deliveries that were never written to the client's
// socket.
func (g *Group) requeueUnwritten(s gateway.Settlement) {
	for _, c := range g.consumers.byChannel[s.Channel] {
		if !c.NoAck || c.Queue != s.Queue || c.unwritten.Empty() {
			continue
		}
		if back := c.unwritten.Intersect(s.Ranges); len(back) > 0 {
			g.dispatcher.RequeueUndelivered(c.Queue, back)
			c.unwritten.RemoveAll(back)
		}
	}
}

// requeues maps each queue to its number of requeue ops that are proposed but not applied yet.
//
// A requeued message is ready once its op is applied. A consumer that attaches before then must not
// get a later message first. This gives two guarantees that RabbitMQ also gives. A client that closes
// its channel and consumes again gets its messages in order. A client that requeues a message gets
// that message before the next one. Other existing consumers may get later messages meanwhile.
type requeues map[entry.QueueID]int

// noteRequeue counts a submitted requeue as pending until the requeue is applied.
func (g *Group) noteRequeue(q entry.QueueID) {
	requeues := g.requeues // Each term has its own map.
	requeues[q]++
	g.loop.After(func() {
		if requeues[q]--; requeues[q] == 0 {
			delete(requeues, q)
		}
	})
}

// pauseUntilApplied pauses a consumer until all earlier submissions are applied.
func (g *Group) pauseUntilApplied(id queue.ConsumerID) {
	d := g.dispatcher
	d.Pause(id)
	g.loop.After(func() { d.Unpause(id) })
}

// AwaitRequeued pauses the consumers of each channel that requeues messages in m, until the requeue
// is applied. It is called when m is submitted.
func (g *Group) AwaitRequeued(m *gateway.Message) {
	if g.dispatcher == nil {
		return
	}
	for _, s := range m.Settlements {
		if !s.Requeued {
			continue
		}
		g.noteRequeue(s.Queue)
		for _, c := range g.consumers.byChannel[s.Channel] {
			if c.Queue == s.Queue {
				g.pauseUntilApplied(c.ID)
			}
		}
	}
}

// abandoned holds messages of one queue whose consumer is gone.
type abandoned struct {
	queue.Change
	byLink bool
}

// takeBack returns the messages that the function takes from the channels. It calls the function once
// for the channels of clients, and once for those of links.
func (g *Group) takeBack(channels []queue.ChannelID, take func(...queue.ChannelID) []queue.Change) (all []abandoned) {
	for _, byLink := range [...]bool{false, true} {
		chosen := slices.DeleteFunc(slices.Clone(channels), func(id queue.ChannelID) bool { return g.consumers.ofLinks[id] != byLink })
		for _, c := range take(chosen...) {
			all = append(all, abandoned{c, byLink})
		}
	}
	return all
}

// requeue proposes to requeue messages whose consumers are gone. The function adds the op for a
// client's messages: it is requeueLost or requeueUnreceived.
func (g *Group) requeue(changes []abandoned, addOp func(entry.QueueID, []entry.Range)) {
	if len(changes) == 0 {
		return
	}
	for _, c := range changes {
		if c.byLink {
			g.ownOps = queue.AppendReturn(g.ownOps, c.Queue, queue.Released, c.Ranges)
		} else {
			addOp(c.Queue, c.Ranges)
		}
	}
	g.proposeOwn()
	for _, c := range changes {
		g.noteRequeue(c.Queue)
	}
}
