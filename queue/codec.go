package queue

import (
	"encoding/binary"
	"math/bits"
	"time"

	"github.com/mirrormq/mirrormq/internal/entry"
)

// batchVersion is the first byte of every batch.
const batchVersion = 1

// batchHeadSize is the number of bytes that AppendBatch adds.
const batchHeadSize = 1 + 8

// Kind tells what an op does.
type Kind uint8

// The kinds of op. Their values are in the log: never change one.
const (
	Enqueue       Kind = 1 // put one message in one or more queues
	Settle        Kind = 2 // remove messages: acked, rejected, delivered without ack, expired …
	Return        Kind = 3 // requeue messages: delivery count + 1
	Create        Kind = 4 // make a queue
	Delete        Kind = 5 // remove a queue and its messages
	Purge         Kind = 6 // remove all messages up to an id but some
	MarkDelivered Kind = 7 // of older versions: a Reserve and a MarkRedelivered in one
	EndSession    Kind = 8 // forget a session's sequence
	// EnqueueExpiring is an Enqueue of a message with an expiration of its own.
	EnqueueExpiring Kind = 9
	// ProducerSequence precedes an enqueue: it says which producer's it is, and its sequence.
	// Batch.NextOp returns both as one Op with the enqueue's kind.
	ProducerSequence Kind = 10
	// Reserve raises a queue's delivery high-water mark.
	Reserve Kind = 11
	// AddRecipient allows a gateway's session to be given messages. RemoveRecipient says that
	// it has none left.
	AddRecipient    Kind = 12
	RemoveRecipient Kind = 13
	// MarkRedelivered has all messages below the high-water mark redelivered, because a
	// recipient is gone.
	MarkRedelivered Kind = 14
	// ReportUnacked says how many messages of a queue that refuses publishes are unacked.
	ReportUnacked Kind = 15
	// Prioritized precedes an enqueue: it says which priority the message has.
	// Batch.NextOp returns both as one Op with the enqueue's kind.
	Prioritized Kind = 16
	// Drop gives messages to nobody any more.
	Drop Kind = 17
	// DeleteEmpty removes a queue in which nothing is ready.
	DeleteEmpty Kind = 18
	// UserProducerSequence is a ProducerSequence that also says which user's the producer is.
	UserProducerSequence Kind = 19
	// Restored precedes an enqueue: the message comes from a backup. Batch.NextOp returns both as
	// one Op with the enqueue's kind.
	Restored Kind = 20
	// Adopt makes a queue that comes from another group, Moved precedes the enqueue of one of its messages as
	// Restored does, and Arrived says that all have come: see arrival.go.
	Adopt   Kind = 21
	Moved   Kind = 22
	Arrived Kind = 23
	// Abandon removes a queue that another group has.
	Abandon Kind = 24
	// Configure gives a queue other settings.
	Configure Kind = 25
	// Die numbers messages that wait to be dead-lettered. DeadLetter precedes the enqueue of a dead
	// letter, and has that number. Batch.NextOp returns both as one Op with the enqueue's kind.
	Die        Kind = 26
	DeadLetter Kind = 27
	// Depart says that a queue has gone to another group, and that its messages follow.
	Depart Kind = 28
)

// String is the op's name as `mirrormq log inspect` prints it. Users know these names: they
// stay when a constant is renamed.
func (k Kind) String() string {
	names := [...]string{"invalid", "enqueue", "settle", "return", "create", "delete", "purge", "mark", "end-session", "enqueue-expiring", "once",
		"reserve", "attend", "leave", "doubt", "away", "prioritized", "condemn", "delete-empty", "once-by", "restored",
		"adopt", "moved", "arrived", "abandon", "configure", "die", "dead-letter", "depart"}
	if int(k) < len(names) {
		return names[k]
	}
	return "invalid"
}

// AppendBatch appends the head of a batch whose submissions follow. now is the
// leader's time in nanoseconds of the Unix epoch.
func AppendBatch(dst []byte, now int64) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, batchVersion), uint64(now))
}

// AppendSubmission appends a submission to a batch: ops that were built with
// the Append functions below, in order. session and seq make it idempotent:
// a machine drops a submission whose seq is not above the session's last.
// Session 0 is exempt from that: it is the leader itself.
func AppendSubmission(dst []byte, session entry.SessionID, seq uint64, ops []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(session))
	dst = binary.AppendUvarint(dst, seq)
	dst = binary.AppendUvarint(dst, uint64(len(ops)))
	return append(dst, ops...)
}

// AppendEnqueue appends an enqueue of one message to every queue named. The caller then
// appends exactly contentSize bytes, the encoded entry.Content.
//
// A queue that doesn't exist when the op is applied is ignored: RabbitMQ confirms a publish
// to a queue that was deleted in the meantime. The result is Full if a queue refuses the
// message: the others get it.
func AppendEnqueue(dst []byte, queues []entry.QueueID, contentSize int) []byte {
	return appendEnqueue(append(dst, byte(Enqueue)), queues, contentSize)
}

// AppendEnqueueExpiring is AppendEnqueue for a message that expires after expiration, or
// earlier if a queue's own TTL says so. expiration counts in whole milliseconds and is
// limited to 0 … maxTTL.
func AppendEnqueueExpiring(dst []byte, expiration time.Duration, queues []entry.QueueID, contentSize int) []byte {
	dst = binary.AppendUvarint(append(dst, byte(EnqueueExpiring)), milliseconds(expiration))
	return appendEnqueue(dst, queues, contentSize)
}

// AppendProducerSequence appends the producer and the sequence of the enqueue that the
// caller appends next. It is then enqueued once, however often it comes and in whatever
// submission, while its sequence is less than ProducerWindow below the producer's highest. A
// lower one is refused, with the result TooOld. A publish that is refused because a queue is
// full is in none of its queues, and may come again.
//
// A producer is known by vhost, user and name. Release 0.1.0 knows it without a user: see
// doc.go.
//
// REQUIRES: len(producer) is 1 to 255, len(vhost) and len(user) at most 255, sequence 1 to
// maxSequence.
func AppendProducerSequence(dst []byte, vhost, user string, producer []byte, sequence uint64) []byte {
	kind := ProducerSequence
	if user != "" {
		kind = UserProducerSequence
	}
	dst = binary.AppendUvarint(append(dst, byte(kind)), uint64(len(vhost)))
	dst = binary.AppendUvarint(append(dst, vhost...), uint64(len(producer)))
	dst = append(dst, producer...)
	if user != "" {
		dst = append(binary.AppendUvarint(dst, uint64(len(user))), user...)
	}
	return binary.AppendUvarint(dst, sequence)
}

// AppendPriority appends the priority of the message that the caller enqueues next. It comes
// after AppendProducerSequence. Without it a message has priority 0. Queues without
// priorities ignore it.
func AppendPriority(dst []byte, priority uint8) []byte {
	return append(dst, byte(Prioritized), priority)
}

func appendEnqueue(dst []byte, queues []entry.QueueID, contentSize int) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(queues)))
	for _, q := range queues {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(q))
	}
	return binary.AppendUvarint(dst, uint64(contentSize))
}

// AppendSettle appends the removal of messages (acked, rejected without requeue, delivered
// without ack …). Ids that are gone are ignored; ranges may come in any order.
func AppendSettle(dst []byte, q entry.QueueID, ranges []entry.Range) []byte {
	return appendRanges(appendOp(dst, Settle, q), ranges)
}

// AppendReturn appends a requeue: each message keeps its place, its delivery
// count grows by one, and it is redelivered from then on.
func AppendReturn(dst []byte, q entry.QueueID, ranges []entry.Range) []byte {
	return appendRanges(appendOp(dst, Return, q), ranges)
}

// AppendCreate appends the creation of a queue. If one of that id exists it stays as it is,
// and the result is Exists.
func AppendCreate(dst []byte, q entry.QueueID, s Settings) []byte {
	dst = appendOp(dst, Create, q)
	dst = binary.AppendUvarint(dst, uint64(s.size()))
	return s.append(dst)
}

// AppendDelete appends the removal of a queue with all its messages, or, if ifEmpty, only if
// it has none, unacked ones included. The result has the number of messages removed; or
// NotEmpty and the number in the queue; or NoQueue.
func AppendDelete(dst []byte, q entry.QueueID, ifEmpty bool) []byte {
	dst = appendOp(dst, Delete, q)
	if ifEmpty {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// AppendDeleteEmpty appends the removal of a queue with the messages in notReady (what
// Dispatcher.NotReady returned), only if it has no other when the op is applied. Results are
// as those of AppendDelete.
func AppendDeleteEmpty(dst []byte, q entry.QueueID, notReady []entry.Range) []byte {
	return appendRanges(appendOp(dst, DeleteEmpty, q), notReady)
}

// AppendPurge appends the removal of all messages with an id ≤ upto but those in except
// (what Dispatcher.PurgeArguments returned). The result has the number removed.
func AppendPurge(dst []byte, q entry.QueueID, upto entry.MessageID, except []entry.Range) []byte {
	dst = binary.AppendUvarint(appendOp(dst, Purge, q), uint64(upto))
	return appendRanges(dst, except)
}

// AppendReserve appends that messages with an id ≤ upto, also those still to come, may be
// delivered. The high-water mark never goes back.
func AppendReserve(dst []byte, q entry.QueueID, upto entry.MessageID) []byte {
	return binary.AppendUvarint(appendOp(dst, Reserve, q), uint64(upto))
}

// AppendAddRecipient appends that a gateway's session may be given messages.
func AppendAddRecipient(dst []byte, session entry.SessionID) []byte {
	return appendOp(dst, AddRecipient, entry.QueueID(session))
}

// AppendRemoveRecipient appends that a gateway's session has no messages: all it had were
// settled or requeued before.
func AppendRemoveRecipient(dst []byte, session entry.SessionID) []byte {
	return appendOp(dst, RemoveRecipient, entry.QueueID(session))
}

// AppendMarkRedelivered appends that nobody knows which messages of a queue, 0 for all
// queues, a recipient that is gone had. Those up to the high-water mark are redelivered from
// then on. Delivery counts stay.
func AppendMarkRedelivered(dst []byte, q entry.QueueID) []byte {
	return appendOp(dst, MarkRedelivered, q)
}

func appendOp(dst []byte, kind Kind, q entry.QueueID) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, byte(kind)), uint64(q))
}

func appendRanges(dst []byte, ranges []entry.Range) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ranges)))
	for _, r := range ranges {
		dst = binary.AppendUvarint(dst, uint64(r.First))
		dst = binary.AppendUvarint(dst, uint64(r.Last-r.First))
	}
	return dst
}

func uvarintSize(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }
