package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// An ack, or a nack with requeue, arrives as a submission that holds the ops to change the queue.
// The submission's Settlements tell the dispatcher which channel has the messages:
//
//	NoteSettled     runs before the group's loop gets the submission, and frees the channel's prefetch
//	AwaitRequeued   runs once the loop has it, and pauses the channel's consumers until a requeue is applied
//
// A prompt requeue needs only the first step: see queue.RequeuePromptly.
//
// If the queue has a dead-letter exchange, a rejection without requeue comes as a request instead of
// a submission: see deaths.Rejections.

// settlements owns the path of acks and nacks from a gateway to the dispatcher.
type settlements struct {
	replica    *replica.Replica
	recorder   *counting.Recorder
	consumers  *consumers
	requeues   *requeues
	forecaster *forecaster
	sequences  *sequences
}

// NoteSettled removes the messages that m settles or requeues from their channels. It also adds the publishes of m
// to the forecast of the queues' lengths (forecast.go), and to the coming sequence numbers (sequences.go). It reports
// whether a requeued message waits for the commit.
//
// A resuming session repeats its unanswered submissions, which needs care in two cases. If the submission has already
// taken effect, NoteSettled skips it. It may have requeued a message that the same channel has since received again, and
// the channel must keep that message. Otherwise it may settle messages that no channel holds under this leader. Those
// messages look ready, so Dispatcher.Resubmitted keeps them from being delivered.
//
// An ack may be "dependent": it takes effect only if the earlier ops of its submission succeed. So NoteSettled leaves
// its messages with their channel until the ack is applied, and a resuming session reports them as unacked.
func (st *settlements) NoteSettled(from *gateway.Session, m *groupmsg.Submit) (awaitsRequeue bool) {
	st.forecaster.extend(from, m)
	st.sequences.note(m)
	if !from.Ready() {
		if st.hasTakenEffect(from, m.Seq) {
			return false
		}
		st.replica.Dispatcher.Resubmitted(m.Ops)
	}
	for i, s := range m.Settlements {
		if s.Dependent {
			continue // The dispatcher learns of this ack only when the ack's op has removed the messages.
		}
		if from.Ready() { // Skip a repeated submission: another leader may already have counted it.
			st.recorder.CountAcked(&m.Settlements[i])
		}
		switch {
		case s.Requeued:
			areReady := st.requeue(from, m.Seq, s)
			awaitsRequeue = awaitsRequeue || !areReady
		// The queue has no dead-letter exchange, so the messages are dropped.
		case s.Rejected:
			record := st.replica.Record(s.Queue)
			dropped := st.replica.Dispatcher.SettleAs(s.Channel, s.Queue, s.Ranges, figures.Rejected)
			st.recorder.CountDropped(record, queue.Rejected, dropped)
		// The messages were delivered with no-ack, and are now written to the socket.
		case s.NotByAck:
			st.replica.Dispatcher.SettleAs(s.Channel, s.Queue, s.Ranges, figures.TakenWithoutAck)
		default:
			st.replica.Dispatcher.Settle(s.Channel, s.Queue, s.Ranges)
		}
	}
	return awaitsRequeue
}

// hasTakenEffect reports whether a repeated submission is applied, or is no later than a prompt requeue at this leader.
func (st *settlements) hasTakenEffect(from *gateway.Session, seq uint64) bool {
	applied, _, _ := st.replica.State.Session(from.ID())
	channels, isKnown := from.Data().(*sessionChannels)
	return seq <= applied || (isKnown && seq <= channels.lastPrompt)
}

// requeue takes requeued messages from their channel, and reports whether they are ready already. The requeue of a
// resuming session is never prompt, because its submission may be a repeat.
func (st *settlements) requeue(from *gateway.Session, seq uint64, s groupmsg.Settlement) (areReady bool) {
	if !s.IsPrompt || !from.Ready() {
		st.replica.Dispatcher.Requeue(s.Channel, s.Queue, s.Ranges)
	} else if queue.RequeuePromptly(st.replica.Dispatcher, s.Channel, s.Queue, s.Ranges) {
		channelsOf(from).lastPrompt = seq
		return true
	}
	st.requeueUnwritten(s)
	return false
}

// requeueUnwritten handles requeued no-ack deliveries that were never written to the client's socket. The dispatcher
// doesn't track no-ack deliveries, so the consumers' records must supply them.
func (st *settlements) requeueUnwritten(s groupmsg.Settlement) {
	for _, c := range st.consumers.byChannel[s.Channel] {
		if !c.NoAck || c.Queue != s.Queue || c.unwritten.Empty() {
			continue
		}
		if back := c.unwritten.Intersect(s.Ranges); len(back) > 0 {
			st.replica.Dispatcher.RequeueUndelivered(c.Queue, back)
			c.unwritten.RemoveAll(back)
		}
	}
}

// AwaitRequeued pauses the consumers of each channel that requeues messages in m, until the requeue
// is applied. It is called when m is submitted.
func (st *settlements) AwaitRequeued(m *groupmsg.Submit) {
	if st.replica.Dispatcher == nil {
		return
	}
	for _, s := range m.Settlements {
		if !s.Requeued {
			continue
		}
		st.requeues.noteRequeue(s.Queue)
		for _, c := range st.consumers.byChannel[s.Channel] {
			if c.Queue == s.Queue {
				st.requeues.pauseUntilApplied(c.ID)
			}
		}
	}
}
