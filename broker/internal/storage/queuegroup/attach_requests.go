package queuegroup

import (
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/queue"
)

// This file serves MsgAttach and MsgDetach. A MsgAttach with a call number (m.Call != 0) brings a new consumer,
// whose client waits for the reply. One without a call number comes from a resuming session, and reattaches an
// existing consumer.

// serveAttach attaches a consumer, or replies with the reason for a refusal. Some consumers wait before tryAttach. The
// first case that fits decides:
//
//  1. A new exclusive consumer of a queue that is being relocated to this group waits for relocations.afterArrival.
//     Another consumer may have had exclusive use of the queue in its former group, and may be about to attach here.
//  2. A reattaching consumer doesn't wait. It is cancelled if the queue is deleted. Nor does a consumer wait that the
//     leader knows already, because its call is a repetition.
//  3. Any other consumer waits for two things. Under a new leader, the gateways must have reported the existing
//     consumers, because one of them may have exclusive use of the queue. And no deletion of the queue may be pending.
//
// If the consumer's channel closes during a wait, the request is dropped.
func (a *attachments) serveAttach(s *sessionChannels, m *gateway.Message, reply func(*gateway.Message)) {
	// Record that the channel is open and holds these messages. The session may get deliveries from here on, so the
	// log must list it: the next leader then waits for its report.
	s.recordReported(m.Consumer.Channel, m.Consumer.Queue, m.Ranges)
	a.sessions.logSession(s.gateway)
	isReattaching := m.Call == 0
	// A consumer that comes along with its relocated queue brings its rank (Precedence) from the former group. A
	// consumer without a rank counts as new.
	hasRank := m.Consumer.Precedence != 0
	if m.Consumer.Exclusive && !hasRank && !isReattaching && a.relocations.isArriving(m.Consumer.Queue) {
		// This wait ends when further messages arrive from the former group, the relocation ends, or the queue is
		// deleted.
		a.relocations.afterArrival(m.Consumer.Queue, func() {
			if s.isOpen(m.Consumer.Channel) {
				a.tryAttach(s, m, reply)
			}
		})
		return
	}
	if isReattaching || a.consumers.byID[m.Consumer.ID] != nil {
		a.tryAttach(s, m, reply)
		return
	}
	// If the gateway resumes during a wait, s.gateway is replaced, and the gateway repeats the call. So keep the
	// Session that brought this call: afterDeletion drops the call if that Session is no longer served.
	from := s.gateway
	a.sessions.afterReports(func() {
		a.deletions.afterDeletion(from, m.Consumer.Queue, func() {
			if s.isOpen(m.Consumer.Channel) {
				a.tryAttach(s, m, reply)
			}
		})
	})
}

// tryAttach attaches a consumer now. The attach may fail, for example because the queue is gone or another consumer has
// exclusive use of it. The two kinds of consumer then differ:
//
//   - A new consumer gets a second attempt, once this broker has confirmed that it still leads, and no deletion of the
//     queue is pending. The first failure may rest on stale state. The reply has the result of the second attempt.
//   - A reattaching consumer has no call that could be refused, so it is cancelled.
func (a *attachments) tryAttach(s *sessionChannels, m *gateway.Message, reply func(*gateway.Message)) {
	from := s.gateway // As in serveAttach, a wait below must check the Session that brought the message.
	// A relocation may be reading the queue with an exclusive consumer of its own. If only that prevents the attach,
	// attachOrFollow accepts the client's consumer all the same, but that consumer gets no deliveries here.
	err := a.relocations.attachOrFollow(s, m)
	switch {
	case err == nil:
		reply(a.deliveries.attachReply(m.Consumer.ID, nil))
	case m.Call != 0: // a new consumer
		again := func() {
			if s.isOpen(m.Consumer.Channel) {
				err := a.relocations.attachOrFollow(s, m)
				reply(a.deliveries.attachReply(m.Consumer.ID, err))
			}
		}
		from.AfterReadIndex(func() { a.deletions.afterDeletion(from, m.Consumer.Queue, again) })
	default: // a reattaching consumer
		if errors.Is(err, queue.ErrExclusiveUse) && !m.Consumer.NoAck && a.sessions.trustsReportOf(from) {
			// Another consumer excludes this one, although no leader has given up this session. That has one
			// explanation: the client had cancelled this consumer, the earlier leader then accepted the other, and
			// the reply to the cancel was lost. The channel keeps the unacked messages, without a consumer (id 0).
			a.restoreUnacked(s, 0, m.Consumer.Channel, m.Consumer.Queue, m.Ranges)
		}
		cancelled := func() { s.gateway.Send(gateway.NewCancelled(m.Consumer.ID)) }
		// If the queue's deletion by x-expires is only proposed, confirm leadership first: another leader may keep
		// the queue.
		if a.ttl.isDeleting(m.Consumer.Queue) {
			from.AfterReadIndex(cancelled)
		} else {
			cancelled()
		}
	}
}

// serveDetach stops the deliveries to one consumer, or to all clients' consumers of a queue.
//
// A MsgDetach has one of four meanings:
//
//	constructor          cause                                effect
//	NewDetachClients     the queue is being relocated         no client's consumer gets deliveries here
//	NewTimeOut           the consumer has not acked in time   it is only paused
//	NewDetach            the consumer ends                    it is detached
//	NewDetach, follows   it moves to the queue's new group    it is detached, but not counted for auto-delete
//
// After a timeout, the consumer's broker requeues its messages, and then sends an ordinary MsgDetach.
func (a *attachments) serveDetach(from *gateway.Session, m *gateway.Message, done func()) {
	// The consumer's last acks may linger, waiting for more ops to share their entry. Propose them now.
	a.replica.Loop.Flush()
	switch follows, allClients := m.Detach(); {
	case allClients:
		a.relocations.expel(m.Consumer.Queue)
		done()
	case m.IsTimeOut():
		a.replica.Dispatcher.Pause(m.Consumer.ID)
		a.recorder.CountConsumerTimeout(m.Consumer.Queue)
		done()
	case a.consumers.byID[m.Consumer.ID] == nil && a.sessions.hasNewcomers():
		// The consumer's MsgAttach may still wait for the gateways' reports, and the detach must not overtake it.
		a.sessions.afterReports(from.IfServed(func() { a.serveDetach(from, m, done) }))
	default:
		if c := a.consumers.byID[m.Consumer.ID]; c != nil && follows {
			a.relocations.noteDeparture(c.Queue)
		}
		how := byClient
		if follows {
			how = notByClient // The consumer goes on in another group, so auto-delete must not count it as cancelled.
		}
		a.detach(m.Consumer.ID, how, done)
	}
}
