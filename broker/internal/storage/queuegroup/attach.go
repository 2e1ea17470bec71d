package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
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
//
// The record also goes when its channel closes, or when its queue is deleted under an attached consumer. A message is
// unwritten if it was delivered with no-ack, but the gateway has not yet reported its write to the client's socket. The
// leader needs that set to requeue the messages that are never written.

// attachments owns the start and the end of each consumer. It keeps the dispatcher and the index of consumers in step.
type attachments struct {
	replica    *replica.Replica
	recorder   *counting.Recorder
	consumers  *consumers
	ttl        *queueTimers // the timers for x-expires
	early      *earlyEntries
	requeues   *requeues
	autoDelete *autoDelete
	claims     *claims
}

// attachOrResume attaches the consumer of an Attach. If the session is resuming, and this leader knew the consumer's
// channel before, the leader may still have a record of the consumer.
func (a *attachments) attachOrResume(s *sessionChannels, m groupmsg.Attach) error {
	report := s.resuming[m.Consumer.Channel]
	if report == nil {
		return a.attach(s, m, idset.Set{})
	}
	report.consumers[m.Consumer.ID] = struct{}{}
	switch c := a.consumers.byID[m.Consumer.ID]; {
	case c == nil:
		return a.attach(s, m, idset.Set{})
	case c.detached:
		return a.replaceDetached(c, s, m)
	default: // The record stays, and takes over the gateway's report of the deliveries.
		a.autoDelete.noteConsumer(c)
		a.replica.Dispatcher.Reattach(c.ID, uint32(m.Uncredited))
		a.claims.restoreUnacked(s, c.ID, c.Channel, c.Queue, m.Held)
		return nil
	}
}

// replaceDetached attaches a consumer that the leader has detached, although its gateway has not learned that. If the
// gateway had asked for the detach, it repeats that request later.
func (a *attachments) replaceDetached(old *consumer, s *sessionChannels, m groupmsg.Attach) error {
	a.consumers.remove(old)
	err := a.attach(s, m, old.unwritten)
	if err != nil {
		a.consumers.add(old) // The old record must go on tracking the unwritten messages.
	}
	return err
}

// attach adds the consumer of an Attach to the dispatcher and to the index. If the consumer has got deliveries before
// its session resumed, m lists the messages that it holds. The set "unwritten" comes from this leader's earlier record
// of the consumer, if there was one.
func (a *attachments) attach(s *sessionChannels, m groupmsg.Attach, unwritten idset.Set) error {
	spec, held := m.Consumer, m.Held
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
	_, c.ofStream = a.replica.State.Streams().Info(spec.Queue, "")
	a.consumers.add(c)
	a.autoDelete.noteConsumer(c)
	// The deliveries that the gateway has yet to write limit how many more the consumer gets.
	a.replica.Dispatcher.Reattach(c.ID, uint32(m.Uncredited))
	// A session that is still resuming gets no deliveries until FinishResume.
	if !s.gateway.Ready() {
		a.replica.Dispatcher.Suspend(c.Channel)
	}
	// Messages that are being requeued must reach the consumer before later messages do.
	if a.requeues.isPending(c.Queue) {
		a.requeues.pauseUntilApplied(c.ID)
	}
	refused := a.claims.restoreUnacked(s, c.ID, c.Channel, c.Queue, held)
	// A no-ack consumer holds only messages that are not written yet. It keeps those that were not refused.
	if c.NoAck {
		for _, r := range held {
			c.unwritten.AddRange(r)
		}
		c.unwritten.RemoveAll(refused)
	}
	return nil
}

// credit records that deliveries were written to a consumer's socket. For a no-ack consumer, m.Written
// lists the written messages, and the consumer's gateway settles them.
func (a *attachments) credit(m groupmsg.Credit) {
	a.replica.Dispatcher.Credit(m.Consumer, uint32(m.Deliveries))
	c := a.consumers.byID[m.Consumer]
	if c == nil {
		return
	}
	// A stream's consumer reads from its own broker, so the leader learns of its deliveries and acks only here.
	if c.ofStream {
		c.traffic.Delivered += uint64(m.Deliveries)
		c.traffic.Acked += m.StreamAcks
	}
	if c.NoAck {
		c.unwritten.RemoveAll(m.Written)
		a.consumers.forget(c) // This removes the record only if the consumer is detached, and all is written now.
	}
}

// detach removes a consumer (basic.cancel). The consumer gets no delivery after the callback is called. Its unacked
// messages stay with its channel. The argument "how" says whether the client has ended the consumer, which matters
// for auto-delete.
func (a *attachments) detach(id queue.ConsumerID, how parting, done func()) {
	switch c := a.consumers.byID[id]; {
	case c == nil:
		done()
	case c.detached:
		a.consumers.forget(c)
		done()
	default:
		a.replica.Dispatcher.Detach(id)
		c.detached = true
		a.consumers.forget(c)
		a.autoDelete.consumerGone(c, how, done)
	}
}

// cancel removes a consumer whose queue has left the group. It tells the client, unless the queue has moved, in which
// case the consumer goes on in the new group.
func (a *attachments) cancel(spec queue.Consumer, hasMoved bool) {
	c := a.consumers.byID[spec.ID]
	if c == nil {
		return
	}
	a.consumers.remove(c)
	if !hasMoved {
		c.session.gateway.Send(groupmsg.Cancelled{Consumer: c.ID})
	}
}
