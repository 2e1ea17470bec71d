package queuegroup

import (
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/queue"
)

// attachRequests owns the requests Attach, Detach and TimeOut. It decides what each must wait for, and answers it.
//
// An Attach with a call number brings a new consumer, whose client waits for the reply. One without a call number
// comes from a resuming session, and reattaches an existing consumer.
type attachRequests struct {
	replica     *replica.Replica
	recorder    *counting.Recorder
	consumers   *consumers
	ttl         *queueTimers // the timers for x-expires
	sessions    *sessionLog
	deliveries  *deliveries
	deletions   *Deletions
	claims      *claims
	attachments *attachments
}

// serveAttach attaches a consumer, or replies with the reason for a refusal. If the consumer's channel closes during a
// wait, the request is dropped.
func (ar *attachRequests) serveAttach(s *sessionChannels, call uint64, m groupmsg.Attach, reply func(*groupmsg.Reply)) {
	q := m.Consumer.Queue
	s.recordReported(m.Consumer.Channel, q, m.Held)
	ar.sessions.logSession(s.gateway)
	attachIfOpen := s.ifOpen(m.Consumer.Channel, func() { ar.attachNew(s, m, reply) })
	switch {
	case call == 0:
		ar.reattach(s, m, reply)
	case ar.consumers.byID[m.Consumer.ID] != nil: // The call is a repetition.
		ar.attachNew(s, m, reply)
	default:
		// A new leader must first learn of the existing consumers, because one may have exclusive use of the queue.
		//
		// If the gateway resumes during a wait, s.gateway is replaced, and the gateway repeats the call. So keep the
		// Session that brought this call: afterDeletion drops the call if that Session is no longer served.
		from := s.gateway
		ar.sessions.afterReports(func() { ar.deletions.afterDeletion(from, q, attachIfOpen) })
	}
}

// attachNew attaches a new consumer, and replies. A failure may rest on stale state, so the consumer then gets a
// second attempt, whose result is final.
func (ar *attachRequests) attachNew(s *sessionChannels, m groupmsg.Attach, reply func(*groupmsg.Reply)) {
	from := s.gateway
	if err := ar.attachments.attachOrResume(s, m); err == nil {
		reply(ar.deliveries.attachReply(m.Consumer.ID, nil))
		return
	}
	secondAttempt := s.ifOpen(m.Consumer.Channel, func() {
		err := ar.attachments.attachOrResume(s, m)
		reply(ar.deliveries.attachReply(m.Consumer.ID, err))
	})
	ar.deletions.onceCertain(from, m.Consumer.Queue, secondAttempt)
}

// reattach attaches a consumer that a resuming session reports. That consumer has no call that could be refused, so a
// failure cancels it.
func (ar *attachRequests) reattach(s *sessionChannels, m groupmsg.Attach, reply func(*groupmsg.Reply)) {
	from, spec := s.gateway, m.Consumer
	err := ar.attachments.attachOrResume(s, m)
	if err == nil {
		reply(ar.deliveries.attachReply(spec.ID, nil))
		return
	}
	if errors.Is(err, queue.ErrExclusiveUse) && !spec.NoAck && ar.sessions.trustsReportOf(from) {
		// Another consumer excludes this one, although no leader has given up this session. That has one
		// explanation: the client had cancelled this consumer, the earlier leader then accepted the other, and
		// the reply to the cancel was lost. The channel keeps the unacked messages.
		ar.claims.restoreUnacked(s, noConsumer, spec.Channel, spec.Queue, m.Held)
	}
	cancel := func() { s.gateway.Send(groupmsg.Cancelled{Consumer: spec.ID}) }
	// If the queue's deletion by x-expires is only proposed, confirm leadership first: another leader may keep the
	// queue.
	if ar.ttl.isDeleting(spec.Queue) {
		from.AfterReadIndex(cancel)
	} else {
		cancel()
	}
}

// serveDetach stops the deliveries to a consumer.
func (ar *attachRequests) serveDetach(from *gateway.Session, id queue.ConsumerID, done func()) {
	// The consumer's last acks may linger, waiting for more ops to share their entry. Propose them now.
	ar.replica.Loop.Flush()
	c := ar.consumers.byID[id]
	switch {
	case c == nil && ar.sessions.hasNewcomers():
		// The consumer's Attach may still wait for the gateways' reports, and the detach must not overtake it.
		ar.sessions.afterReports(from.IfServed(func() { ar.serveDetach(from, id, done) }))
	case c == nil:
		done()
	default:
		ar.attachments.detach(id, byClient, done)
	}
}

// serveTimeOut pauses a consumer that has not acked in time. Its broker requeues its messages, and then detaches it.
func (ar *attachRequests) serveTimeOut(m groupmsg.TimeOut) {
	ar.replica.Loop.Flush() // The consumer's last acks may linger.
	ar.replica.Dispatcher.Pause(m.Consumer)
	ar.recorder.CountConsumerTimeout(m.Queue)
}
