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

// attach adds a consumer. The gateway reports two of the arguments: inFlight counts the deliveries that it has not
// yet written to the consumer's socket, and held lists the messages that the consumer holds. The argument unwritten
// comes from the leader's own earlier record of the consumer, if there was one. It holds the no-ack deliveries for
// which the gateway has reported no write yet.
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

// attachOrResume attaches a consumer that a gateway reports. If the leader still has that consumer
// from before the gateway resumed, attachOrResume reuses the existing record.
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
	// If c exists, the leader has detached it, but the gateway has not learned that, and still reports it. So
	// replace the record with an attached one. If the gateway had asked for the detach, it repeats that request
	// later.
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

// restoreUnacked assigns to a channel the unacked messages that the channel's gateway reports.
// Messages that are gone or belong to another channel are refused: restoreUnacked reports them to the
// gateway and returns them. The argument id names the consumer that got the messages; it is 0 for
// basic.get.
func (a *attachments) restoreUnacked(
	s *sessionChannels, id queue.ConsumerID, channel queue.ChannelID, q entry.QueueID, held []entry.Range,
) (refused []entry.Range) {
	if len(held) == 0 {
		return nil
	}
	// A leader may have given up on this session and requeued its messages (MayBeReassigned). Such a session normally
	// gets back the messages that are still ready. There are two exceptions. A queue that has departed for another
	// group may already have copied the messages there. And if another channel has the queue's single active consumer,
	// only that consumer may hold messages.
	servedElsewhere := a.relocations.hasDeparted(q) || a.replica.Dispatcher.ActiveElsewhere(q, channel)
	if servedElsewhere && a.sessions.MayBeReassigned(s.gateway.ID()) {
		refused = held
	} else {
		refused = a.replica.Dispatcher.RestoreUnacked(id, channel, q, held)
	}
	if len(refused) == 0 {
		return nil
	}
	// The dispatcher also refuses messages that the channel rejected or got in no-ack mode, but these
	// still belong to the channel.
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
