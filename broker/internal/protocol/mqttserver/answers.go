package mqttserver

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// The broker answers a client's message of QoS 1 or 2 once the queues have confirmed or nacked it. MQTT demands the
// answers in the order of the messages. So an answer takes these steps:
//
//  1. connection.route adds it to answers.due when it publishes the message.
//  2. appendAnswers takes it out once its own message and all earlier ones have a result, and normally sends it.
//  3. If it refuses a message with RETAIN, it waits in answers.held, and so do all later answers. The topology has
//     already stored that message as its topic's retained message. To "withdraw" the message is to undo that, which
//     must come first, so that the client never finds a refused message retained.
//  4. connection.finishTicket finds such messages (refusedOf), withdraws them, and sends the answers (appendHeld).
//
// For example, a client sends the messages 1, 2 and 3, and a full queue refuses 2, which has RETAIN. The answer to 1 is
// sent in step 2. The answers to 2 and 3 are held, and follow once message 2 is withdrawn.

// answer is a PUBACK or a PUBREC.
type answer struct {
	sequence uint64 // the message's number at QoS 2 in a persistent session, and otherwise 0
	retained uint32 // the message's number among the connection's messages with RETAIN; 0 for others
	id       uint16
	kind     mqtt.Kind
	reason   mqtt.Reason
}

// needsWithdrawal reports whether the answer refuses a message with RETAIN.
func (a answer) needsWithdrawal() bool { return a.retained > 0 && a.reason == errNotStored.Reason }

// answers holds the answers that can't be sent yet. It is safe for concurrent use.
type answers struct {
	due transport.Unconfirmed[answer]

	// The lock of due guards these fields.
	stored []uint64 // the sequence numbers that were answered since the last call of takeStored
	broken bool     // a message is not stored, and MQTT can't tell the client so: the connection is about to end
	// The refusal of a retained message waits until that message is withdrawn, and so do all later answers.
	held []answer
}

var errNotStored = mqtt.Errorf(mqtt.QuotaExceeded, "a message may not be stored: a queue is full, or has had no leader in time")

// whyNotStored returns errNotStored, or a like error that names the brokers which an ack quorum lacks.
func whyNotStored(shortage string) *mqtt.Error {
	if shortage != "" {
		return mqtt.Errorf(errNotStored.Reason, "a message may not be stored: %s", shortage)
	}
	return errNotStored
}

// appendAnswers notes that the queues have confirmed the publish with this tag (isConfirm), or have nacked it. With
// "multiple", that holds for all earlier publishes too. It then appends each answer whose turn has come, oldest first.
//
// If a message is not stored, and its answer can't say so, the connection ends without that answer or any later one.
func (ch *channel) appendAnswers(dst []byte, tag uint64, multiple, isConfirm bool) []byte {
	c, s := ch.conn, &ch.conn.answers
	if c.State() != messaging.Running {
		return dst
	}
	from := len(dst)
	s.due.TakeInOrder(tag, multiple, isConfirm, func(a answer, isStored bool) (answered bool) {
		if !s.broken && !isStored && !ch.mayRefuse(a) {
			s.broken = true
			go c.fail(whyNotStored(c.QuorumShortage()))
		}
		if s.broken {
			// The answer stays in s.due. Otherwise answerRepeated would take the message for answered, and could
			// acknowledge a repeat of it before the connection has ended.
			return false
		}
		if !isStored {
			a.reason = errNotStored.Reason
		}
		dst = s.appendOrHold(dst, c.version, a)
		s.noteAnswered(a)
		return true
	})
	return c.wrap(dst, from) // This adds the frame for a client of WebSocket.
}

// appendOrHold appends an answer, unless it must wait for a withdrawal. REQUIRES: the lock of s.due is held.
func (s *answers) appendOrHold(dst []byte, version mqtt.Version, a answer) []byte {
	if len(s.held) > 0 || a.needsWithdrawal() {
		s.held = append(s.held, a)
		return dst
	}
	return mqtt.AppendAck(dst, version, a.kind, a.id, a.reason)
}

// noteAnswered keeps the sequence number of a message of QoS 2 for takeStored. maxOldInbound, the most such messages
// that any client may leave without a PUBREL, bounds the list. REQUIRES: the lock of s.due is held.
func (s *answers) noteAnswered(a answer) {
	if a.sequence > 0 && len(s.stored) < maxOldInbound {
		s.stored = append(s.stored, a.sequence)
	}
}

// mayRefuse reports whether an answer may say that its message is not stored. Otherwise the connection must end, so
// that the client sends the message again.
//
// Only a PUBACK of MQTT 5 may refuse: older versions have no refusal, and a refusal at QoS 2 would free the packet
// id by which the broker recognizes a repeat. No client repeats a refused message, and the Paho libraries even
// report it as a success. So only a full queue justifies a refusal. A failure of the cluster, which HasFailedPublish
// reports, doesn't.
func (ch *channel) mayRefuse(a answer) bool {
	return ch.conn.version == mqtt.V5 && a.kind == mqtt.KindPubAck && !ch.HasFailedPublish()
}

// answerRepeated answers a repeated message of QoS 2, unless the first one still awaits its answer.
func (c *connection) answerRepeated(a answer) {
	waits := c.answers.due.Contains(func(first answer) bool { return first.id == a.id })
	if !waits {
		c.sendAck(a.kind, a.id, a.reason)
	}
}

// takeStored returns the sequence numbers that were answered since its last call. appendFlights marks those messages as
// stored before it saves the session's flights, so that a repeat of one gets only its answer, and is not published.
func (s *answers) takeStored() (sequences []uint64) {
	s.due.WithLock(func() {
		sequences = s.stored
		s.stored = nil
	})
	return sequences
}

// refusedOf returns which of the given retained messages a queue has refused, by their numbers (answer.retained).
// The caller withdraws those messages, and then calls appendHeld.
// REQUIRES: the connection's earlier retained messages have been handled that way already.
func (s *answers) refusedOf(retains []pendingRetain) (refused map[uint32]bool) {
	if len(retains) == 0 {
		return nil
	}
	first, last := retains[0].number, retains[len(retains)-1].number
	s.due.WithLock(func() {
		for _, a := range s.held {
			if a.needsWithdrawal() && isBetween(first, a.retained, last) {
				base.Put(&refused, a.retained, true)
			}
		}
	})
	return refused
}

// isBetween reports whether first <= n <= last, also if the numbers have wrapped around.
func isBetween(first, n, last uint32) bool { return n-first <= last-first }

// appendHeld appends the answers that have waited only for the given withdrawals.
func (s *answers) appendHeld(dst []byte, version mqtt.Version, withdrawn map[uint32]bool) []byte {
	s.due.WithLock(func() {
		for i, a := range s.held {
			if a.needsWithdrawal() && !withdrawn[a.retained] {
				s.held = s.held[i:]
				return
			}
			dst = mqtt.AppendAck(dst, version, a.kind, a.id, a.reason)
		}
		s.held = nil
	})
	return dst
}
