package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// The leader keeps each consumer in two places. The dispatcher decides which consumer gets which message. The index
// "consumers" holds the leader's record of the consumer, with its session. The record can outlive the dispatcher's
// consumer:
//
//	state      in the dispatcher   the record stays until
//	attached   yes                 the consumer is detached
//	detached   no                  it has no unwritten message left
//	expelled   no                  the same, and its connection has detached it too
//
// The record also goes when its channel closes, or when its queue is deleted under an attached consumer. A consumer
// is expelled if a relocation of its queue has detached it. A message is unwritten if it was delivered with no-ack,
// but the gateway has not yet reported its write to the client's socket. The leader needs that set to requeue the
// messages that are never written.

// attachments owns the start and the end of each consumer. It keeps the dispatcher and the index of consumers in step.
type attachments struct {
	replica     *replica.Replica
	recorder    *counting.Recorder
	deaths      *deaths.Tracker
	consumers   *consumers
	ttl         *queueTimers // the timers for x-expires
	sessions    *sessionLog
	early       *earlyEntries
	requeues    *requeues
	relocations *relocations
	deliveries  *deliveries
	deletions   *Deletions
	autoDelete  *autoDelete
}

// attach adds a consumer to the dispatcher and to the index. The consumer may be new, or may have got deliveries
// before its session resumed. Three arguments describe such earlier deliveries, and are empty for a new consumer:
//
//   - inFlight counts those that the gateway has not yet written to the consumer's socket.
//   - held lists the messages that the consumer holds, by the gateway's report.
//   - unwritten comes from this leader's earlier record of the consumer, if there was one.
func (a *attachments) attach(s *sessionChannels, spec queue.Consumer, inFlight int, held []entry.Range, unwritten idset.Set) error {
	if a.ttl.isDeleting(spec.Queue) {
		return queue.ErrNoQueue
	}
	// Tell monitoring that the queue's number of consumers may have changed.
	a.recorder.Changes.Note(spec.Queue)
	if err := a.replica.Dispatcher.Attach(spec); err != nil {
		return err
	}
	// A standalone broker may deliver a message before the message's fsync (see early.go), unless the consumer
	// forbids that.
	if spec.NeedsDurable {
		a.early.deliverOnlyDurable(spec.Channel)
	}
	a.ttl.used(spec.Queue)
	c := &consumer{Consumer: spec, session: s, unwritten: unwritten, traffic: a.recorder.TrafficOf(spec.Queue)}
	_, c.ofStream = a.replica.State.Stream(spec.Queue, "")
	a.consumers.add(c)
	a.autoDelete.noteConsumer(c)
	// Reattach gives inFlight to the dispatcher, because that count limits how many more deliveries the consumer gets.
	a.replica.Dispatcher.Reattach(c.ID, uint32(inFlight))
	// A session that is still resuming gets no deliveries until FinishResume.
	if !s.gateway.Ready() {
		a.replica.Dispatcher.Suspend(c.Channel)
	}
	// Messages that are being requeued must reach the consumer before later messages do.
	if a.requeues.isPending(c.Queue) {
		a.requeues.pauseUntilApplied(c.ID)
	}
	refused := a.restoreUnacked(s, c.ID, c.Channel, c.Queue, held)
	// A no-ack consumer holds only messages that are not written yet. It keeps those that were not refused.
	if c.NoAck {
		for _, r := range held {
			c.unwritten.AddRange(r)
		}
		c.unwritten.RemoveAll(refused)
	}
	return nil
}

// attachOrResume attaches the consumer of a MsgAttach. If the session is resuming, and this leader knew the consumer's
// channel before, the leader may still have a record of the consumer:
//
//   - There is no record. The consumer is attached like a new one.
//   - The record is attached. It stays, and only takes over the gateway's report of the deliveries.
//   - The record is detached, but the gateway has not learned that. An attached record replaces it, and inherits its
//     unwritten messages. If the gateway had asked for the detach, it repeats that request later.
func (a *attachments) attachOrResume(s *sessionChannels, m *gateway.Message) error {
	c := a.consumers.byID[m.Consumer.ID]
	// The gateway's report about the channel is nil unless the leader knew the channel before the session began to resume.
	report := s.resuming[m.Consumer.Channel]
	if report == nil {
		return a.attach(s, m.Consumer, m.Uncredited(), m.Ranges, idset.Set{})
	}
	report.consumers[m.Consumer.ID] = struct{}{}
	if c != nil && !c.detached {
		a.autoDelete.noteConsumer(c)
		a.replica.Dispatcher.Reattach(c.ID, uint32(m.Uncredited()))
		a.restoreUnacked(s, c.ID, c.Channel, c.Queue, m.Ranges)
		return nil
	}
	var unwritten idset.Set
	if c != nil {
		a.consumers.remove(c)
		unwritten = c.unwritten
	}
	err := a.attach(s, m.Consumer, m.Uncredited(), m.Ranges, unwritten)
	// After a failure, put the old record back, because it tracks the unwritten messages.
	if err != nil && c != nil {
		a.consumers.add(c)
	}
	return err
}

// restoreUnacked assigns to a channel the unacked messages that the channel's gateway reports as held. The argument id
// names the consumer that got the messages; it is 0 for basic.get, or if that consumer has ended. It takes three steps:
//
//  1. The dispatcher gives the channel the messages that are still ready, and leaves it those that it has. It refuses
//     the rest, such as messages that are gone or belong to another channel.
//  2. The dispatcher also refuses messages that the channel has rejected or has got with no-ack. These still belong
//     to the channel, so they are taken off the refused ones.
//  3. The remaining refused messages are reported to the gateway (RefuseClaim), and returned.
//
// Step 1 refuses all messages if a leader may have given up on the session and requeued them (MayBeReassigned), and
// the queue is served elsewhere. That has two causes. The queue has departed for another group, and may already have
// copied the messages there. Or another channel has the queue's single active consumer, which alone may hold messages.
func (a *attachments) restoreUnacked(
	s *sessionChannels, id queue.ConsumerID, channel queue.ChannelID, q entry.QueueID, held []entry.Range,
) (refused []entry.Range) {
	if len(held) == 0 {
		return nil
	}
	servedElsewhere := a.relocations.hasDeparted(q) || a.replica.Dispatcher.ActiveElsewhere(q, channel)
	if servedElsewhere && a.sessions.MayBeReassigned(s.gateway.ID()) {
		refused = held
	} else {
		refused = a.replica.Dispatcher.RestoreUnacked(id, channel, q, held)
	}
	if len(refused) == 0 {
		return nil
	}
	lost := &idset.Set{}
	for _, r := range refused {
		lost.AddRange(r)
	}
	a.deaths.SubtractRejected(lost, q, channel)
	for _, c := range a.consumers.byChannel[channel] {
		if c.NoAck && c.Queue == q {
			lost.RemoveAll(c.unwritten.Ranges())
		}
	}
	if refused = lost.Ranges(); len(refused) > 0 {
		s.gateway.RefuseClaim(channel, q, refused)
	}
	return refused
}

// credit records that deliveries were written to a consumer's socket. For a no-ack consumer, m.Ranges
// lists the written messages, and the consumer's gateway settles them.
func (a *attachments) credit(m *gateway.Message) {
	a.replica.Dispatcher.Credit(m.Consumer.ID, uint32(m.Credit()))
	c := a.consumers.byID[m.Consumer.ID]
	// A stream's consumer reads from its own broker, so the leader learns of its deliveries and acks only here.
	if c != nil && c.ofStream {
		c.traffic.Delivered += uint64(m.Credit())
		c.traffic.Acked += m.StreamAcks()
	}
	if c == nil || !c.NoAck {
		return
	}
	c.unwritten.RemoveAll(m.Ranges)
	// This removes the record only if the consumer is detached, and its last delivery is now written.
	a.consumers.forget(c)
}

// detach removes a consumer (basic.cancel). The consumer gets no delivery after the callback is called. Its unacked
// messages stay with its channel. The argument "how" says whether the client has ended the consumer, which matters
// for auto-delete.
func (a *attachments) detach(id queue.ConsumerID, how parting, done func()) {
	c := a.consumers.byID[id]
	if c == nil || c.detached {
		if c != nil {
			// A relocation may have detached ("expelled") the consumer already. Its record was kept until its
			// connection detaches it too, which happens now.
			c.expelled = false
			a.consumers.forget(c)
		}
		done()
		return
	}
	a.replica.Dispatcher.Detach(id)
	c.detached = true
	a.consumers.forget(c)
	a.autoDelete.consumerGone(c, how, done)
}

// cancel removes a consumer whose queue was deleted, and tells its client.
func (a *attachments) cancel(spec queue.Consumer) {
	if c := a.consumers.byID[spec.ID]; c != nil {
		a.consumers.remove(c)
		c.session.gateway.Send(gateway.NewCancelled(c.ID))
	}
}
