package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// noConsumer is the receiver of unacked messages that came from basic.get, or whose consumer has ended.
const noConsumer queue.ConsumerID = 0

// claims owns the decisions about claims. In a claim, a resuming gateway reports the unacked messages that one of its
// channels holds. The leader refuses the claim to a message that the channel has lost meanwhile.
type claims struct {
	replica   *replica.Replica
	deaths    *deaths.Tracker
	consumers *consumers
	sessions  *sessionLog
	absence   *absence
}

// restoreUnacked assigns to a channel the messages that it claims. The receiver is the consumer that got them, or
// noConsumer. restoreUnacked tells the gateway which of the messages the channel has lost, and returns those.
func (cs *claims) restoreUnacked(
	s *sessionChannels, receiver queue.ConsumerID, channel queue.ChannelID, q entry.QueueID, held []entry.Range,
) (lost []entry.Range) {
	if len(held) == 0 {
		return nil
	}
	refused := held
	if !cs.mustRefuseAll(s, channel, q) {
		// The dispatcher gives the channel the messages that are still ready, and leaves it those that it has.
		refused = cs.replica.Dispatcher.RestoreUnacked(receiver, channel, q, held)
	}
	if len(refused) == 0 {
		return nil
	}
	lost = cs.lostAmong(refused, channel, q)
	if len(lost) > 0 {
		s.gateway.RefuseClaim(channel, q, lost)
	}
	return lost
}

// mustRefuseAll reports whether a leader may have requeued the session's messages, and another channel has the queue's
// single active consumer now. That channel alone may hold messages.
func (cs *claims) mustRefuseAll(s *sessionChannels, channel queue.ChannelID, q entry.QueueID) bool {
	servedElsewhere := cs.replica.Dispatcher.ActiveElsewhere(q, channel)
	return servedElsewhere && (cs.sessions.MayBeReassigned(s.gateway.ID()) || cs.absence.lacksReport(q))
}

// lostAmong returns the refused messages that a channel has really lost. The dispatcher also refuses those that the
// channel has rejected or has got with no-ack, but these still belong to the channel.
func (cs *claims) lostAmong(refused []entry.Range, channel queue.ChannelID, q entry.QueueID) []entry.Range {
	lost := &idset.Set{}
	for _, r := range refused {
		lost.AddRange(r)
	}
	cs.deaths.SubtractRejected(lost, q, channel)
	for _, c := range cs.consumers.byChannel[channel] {
		if c.NoAck && c.Queue == q {
			lost.RemoveAll(c.unwritten.Ranges())
		}
	}
	return lost.Ranges()
}
