package queue

import (
	"encoding/binary"
	"math/bits"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file lists the kinds of op, and encodes batches and the basic ops. doc.go has their layouts, and decode.go
// reads them.

// batchVersion is the first byte of every batch.
const batchVersion = 1

// Kind is the type of an op.
type Kind uint8

// The kinds of op. Their values are stored in the log, so never change one. No released version has
// written the values 7 and 8.
const (
	Enqueue Kind = 1 // put one message in one or more queues
	Settle  Kind = 2 // remove messages: acked, rejected, delivered without ack, expired …
	Requeue Kind = 3 // requeue messages: delivery count + 1
	Create  Kind = 4 // create a queue
	Delete  Kind = 5 // remove a queue and its messages
	Purge   Kind = 6 // remove all messages up to an id, with exceptions
	// EnqueueExpiring is an Enqueue of a message with an expiration of its own.
	EnqueueExpiring Kind = 9
	// ProducerSequence precedes an enqueue: it carries the producer and the publish's sequence number.
	// Batch.NextOp returns both as one Op with the enqueue's kind.
	ProducerSequence Kind = 10
	// Reserve raises a queue's delivery high-water mark, the highest id that the queue may deliver.
	Reserve Kind = 11
	// AddRecipient allows deliveries to a gateway's session, which makes that session a recipient.
	// RemoveRecipient records that the session holds no more messages.
	AddRecipient    Kind = 12
	RemoveRecipient Kind = 13
	// MarkRedelivered marks all messages up to the high-water mark as redelivered, because a
	// recipient is gone.
	MarkRedelivered Kind = 14
	// ReportUnacked updates a queue's unacked count. A queue that refuses publishes when it is full needs that count,
	// because only ready messages count towards its limit.
	ReportUnacked Kind = 15
	// Prioritized precedes an enqueue: it carries the message's priority.
	// Batch.NextOp returns both as one Op with the enqueue's kind.
	Prioritized Kind = 16
	// Drop permanently excludes messages from delivery.
	Drop Kind = 17
	// DeleteEmpty removes a queue if it has no messages but the listed ones.
	DeleteEmpty Kind = 18
	// UserProducerSequence is a ProducerSequence that also carries the producer's user.
	UserProducerSequence Kind = 19
	// A Restored op precedes an enqueue, and says that the message comes from a backup. Batch.NextOp
	// returns both as one Op with the enqueue's kind.
	Restored Kind = 20
	// An Adopt op creates a queue that is relocated to this group from another group. A Relocated op
	// precedes the enqueue of each of the queue's messages, as a Restored op does. An Arrived op records
	// that all ready messages have reached this group. See old_moves.go.
	Adopt     Kind = 21
	Relocated Kind = 22
	Arrived   Kind = 23
	// Abandon removes a queue that was relocated to another group.
	Abandon Kind = 24
	// Configure changes a queue's settings after a policy change. See policy.go.
	Configure Kind = 25
	// Die assigns sequence numbers to messages that wait to be dead-lettered. DeadLetter precedes a dead
	// letter's enqueue and carries that sequence number. Batch.NextOp returns the DeadLetter and the
	// enqueue as one Op with the enqueue's kind.
	Die        Kind = 26
	DeadLetter Kind = 27
	// Depart tells a relocated queue's former group that the ready messages are about to be copied to the new group.
	Depart Kind = 28
	// Delayed precedes an enqueue: it carries the message's delay. Batch.NextOp returns both as one Op
	// with the enqueue's kind. Due makes messages ready whose delay or retry pause is over. See delay.go.
	Delayed Kind = 29
	Due     Kind = 30
	// Return is a Requeue with a reason. Retried precedes a Restored or a Relocated op, and carries the
	// message's RetryState. See retry.go.
	Return  Kind = 31
	Retried Kind = 32
	// Deduplicated precedes an enqueue: it carries the deduplicating exchanges that the message has
	// passed. Remember adds deduplication keys from a backup or from another group to a queue.
	Deduplicated Kind = 33
	Remember     Kind = 34
	// Carried removes delayed messages that a relocated queue's new group has stored. DelayedArrived
	// tells that group that it has all of them. See old_moves.go.
	Carried        Kind = 35
	DelayedArrived Kind = 36
	// Sweep drops expired deduplication keys, or makes keys expire sooner. See deduplication_sweep.go.
	Sweep Kind = 37
	// EndDelays cancels or releases delayed and paused messages for an operator. See delay_end.go.
	EndDelays Kind = 38
	// Dated is like Delayed. It also keeps messages with the same requested due time in order when their queue is
	// relocated or restored. See Delay.Dated.
	Dated Kind = 39
	// Tracked precedes a producer's op (a ProducerSequence or a UserProducerSequence), and makes each target queue
	// record the publish. See tracked.go.
	Tracked Kind = 40
	// Append adds messages to a stream, in the form in which a client of the stream protocol sent them. StoreOffset
	// stores a reader's offset in a stream. Trim removes the streams' segments that are too old. See stream.go.
	Append      Kind = 41
	StoreOffset Kind = 42
	Trim        Kind = 43
	// RestoreStream gives a stream a part of a backup. See stream_backup.go.
	RestoreStream Kind = 44
	// ClaimProducer reserves a producer's name in a stream for one client. AppendClaimed is an Append that is
	// refused if another client has claimed the name since. BeginTurn starts a single active consumer, and
	// StoreInTurn is a StoreOffset that the stream may ignore if another consumer's turn has begun since. See
	// stream_epochs.go.
	ClaimProducer Kind = 45
	AppendClaimed Kind = 46
	BeginTurn     Kind = 47
	StoreInTurn   Kind = 48
	// WallClock says how far the leader's wall clock is from the batch's time, because the chunks of streams carry
	// wall-clock times. See stream_time.go.
	WallClock Kind = 49
	// DeleteOwn removes a queue unless someone other than its creator has published to it. See delete_own.go.
	DeleteOwn Kind = 50
	// Seal, Unseal, TakeOver, InEpoch and Vacate are the steps of a relocation. Each names the relocation's epoch,
	// a growing number by which a group recognizes late steps. See handover.go.
	Seal     Kind = 51
	Unseal   Kind = 52
	TakeOver Kind = 53
	InEpoch  Kind = 54
	Vacate   Kind = 55
	// Checked precedes a producer's op, and carries a checksum of a link's message. See checked.go.
	Checked Kind = 56
	// KeptLetter is a DeadLetter whose source keeps the message until all targets have it. See dead_letter.go.
	KeptLetter Kind = 57
	// Annotate adds a consumer's annotations to a message. See annotations.go.
	Annotate Kind = 58
	// DeleteOffset forgets a stored offset, and CutStream removes a stream's oldest messages. See stream_offsets.go.
	DeleteOffset Kind = 59
	CutStream    Kind = 60
	// SettleRelocated is a Settle for messages that a relocated queue's former group has delivered. See old_moves.go.
	SettleRelocated Kind = 61
	// NoteConsumer records that an auto-delete queue has had a consumer. See auto_delete.go.
	NoteConsumer Kind = 62
	// ForEachQueue precedes a producer's op, and makes the group remember the sequence number only for the queues
	// that the publish names. See producer_queues.go.
	ForEachQueue Kind = 63
	// SettleIfStored is a Settle that counts only if the publishes before it have succeeded. See dependent_acks.go.
	SettleIfStored Kind = 64
	// Copy stores a content for a queue that is about to move to this group. Freeze stops a queue in its old group, and
	// HandOver creates it in the new one. See move.go.
	Copy     Kind = 65
	Freeze   Kind = 66
	HandOver Kind = 67
	// Limited precedes an enqueue, and says what happens if a queue has no room for it. See limit_rule.go.
	Limited Kind = 68
	// BodySizes tells a byte limit the sizes of the messages that are older than the limit. See body_sizes.go.
	BodySizes Kind = 69
	// Keep marks dead messages that wait for another attempt to dead-letter them. See death.go.
	Keep Kind = 70
	// Discard removes the lost messages of a damaged entry from all queues. See damage.go.
	Discard Kind = 71
)

// String returns the constant's name in lower case, with hyphens.
func (k Kind) String() string {
	names := [...]string{"invalid", "enqueue", "settle", "requeue", "create", "delete", "purge", "invalid", "invalid", "enqueue-expiring",
		"producer-sequence", "reserve", "add-recipient", "remove-recipient", "mark-redelivered", "report-unacked", "prioritized", "drop",
		"delete-empty", "user-producer-sequence", "restored", "adopt", "relocated", "arrived", "abandon", "configure", "die", "dead-letter", "depart",
		"delayed", "due", "return", "retried", "deduplicated", "remember", "carried", "delayed-arrived", "sweep", "end-delays", "dated", "tracked",
		"append", "store-offset", "trim", "restore-stream", "claim-producer", "append-claimed", "begin-turn", "store-in-turn", "wall-clock",
		DeleteOwn: "delete-own", Seal: "seal", "unseal", "take-over", "in-epoch", "vacate", "checked", "kept-letter", "annotate",
		"delete-offset", "cut-stream", "settle-relocated", "note-consumer", "for-each-queue", "settle-if-stored",
		"copy", "freeze", "hand-over", "limited", "body-sizes", "keep", "discard"}
	if int(k) < len(names) && names[k] != "" {
		return names[k]
	}
	return "invalid"
}

// AppendBatch appends the head of a batch; the caller then appends the submissions. The argument
// "now" is the leader's time in Unix nanoseconds.
func AppendBatch(dst []byte, now int64) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, batchVersion), uint64(now))
}

// AppendSubmission appends a submission to a batch. A submission is a sequence of ops that were built
// with the Append functions below. The session id and the sequence number make it idempotent: a
// machine drops a submission whose number is not above the last number of that session. Session 0,
// which is the leader itself, is exempt from that check.
func AppendSubmission(dst []byte, session entry.SessionID, seq uint64, ops []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(session))
	dst = binary.AppendUvarint(dst, seq)
	return varint.AppendBytes(dst, ops)
}

// AppendEnqueue appends an op that enqueues one message in each of the given queues. The caller then
// appends the encoded entry.Content, which must have exactly contentSize bytes.
//
// A queue that doesn't exist when the op is applied is ignored, because RabbitMQ also confirms a
// publish to a queue that was deleted in the meantime. The result is Full if a queue refuses the
// message; the other queues still get it.
func AppendEnqueue(dst []byte, queues []entry.QueueID, contentSize int) []byte {
	return appendEnqueue(append(dst, byte(Enqueue)), queues, contentSize)
}

// AppendEnqueueExpiring is AppendEnqueue for a message that expires after the given duration, or
// earlier if a queue's own TTL is shorter. The duration is truncated to whole milliseconds and
// limited to 0 … maxTTL.
func AppendEnqueueExpiring(dst []byte, expiration time.Duration, queues []entry.QueueID, contentSize int) []byte {
	dst = binary.AppendUvarint(append(dst, byte(EnqueueExpiring)), milliseconds(expiration))
	return appendEnqueue(dst, queues, contentSize)
}

// AppendProducerSequence appends the producer and sequence number of the enqueue that the caller appends next. The
// message is enqueued only once, no matter how often it is retried, or in which submission. A sequence number that is
// at least ProducerWindow below the producer's highest is refused with TooOld. Unlike with a plain enqueue, if a full
// queue refuses the publish, no queue gets the message, and the producer may retry.
//
// A producer is identified by vhost, user and name. Version 0.1.0 omits the user: see doc.go.
//
// REQUIRES: the producer's name has 1 to 255 bytes. The vhost and the user have at most 255 bytes.
// The sequence number is from 1 to maxSequence.
func AppendProducerSequence(dst []byte, vhost, user string, producer []byte, sequence uint64) []byte {
	kind := ProducerSequence
	if user != "" {
		kind = UserProducerSequence
	}
	dst = varint.AppendBytes(append(dst, byte(kind)), vhost)
	dst = varint.AppendBytes(dst, producer)
	if user != "" {
		dst = varint.AppendBytes(dst, user)
	}
	return binary.AppendUvarint(dst, sequence)
}

// AppendPriority appends the priority of the message that the caller enqueues next. Call it after
// AppendProducerSequence. Without this op, a message has priority 0, or defaultPriority in a queue with
// Settings.QuorumPriorities. Queues without priorities ignore the op.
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
// without ack …). Ids of messages that no longer exist are ignored. The ranges may be in any order.
func AppendSettle(dst []byte, q entry.QueueID, ranges []entry.Range) []byte {
	return appendRanges(appendOp(dst, Settle, q), ranges)
}

// AppendRequeue appends a requeue: each message keeps its place, its delivery count grows by one,
// and it is marked as redelivered from then on.
func AppendRequeue(dst []byte, q entry.QueueID, ranges []entry.Range) []byte {
	return appendRanges(appendOp(dst, Requeue, q), ranges)
}

// AppendCreate appends the creation of a queue. If the id is taken, the existing queue is unchanged
// and the result is Exists.
func AppendCreate(dst []byte, q entry.QueueID, s Settings) []byte {
	return varint.AppendBytes(appendOp(dst, Create, q), s.append(nil))
}

// AppendDelete appends the removal of a queue and its messages. With ifEmpty, the queue must have
// neither ready nor unacked messages. The result is OK with the number of messages removed,
// NotEmpty with the number in the queue, or NoQueue.
func AppendDelete(dst []byte, q entry.QueueID, ifEmpty bool) []byte {
	return varint.AppendFlags(appendOp(dst, Delete, q), ifEmpty)
}

// AppendDeleteEmpty appends a conditional removal of a queue. It succeeds if all messages of the
// queue are in the ranges when the op is applied: see Dispatcher.Leaving. The results are the same
// as for AppendDelete.
func AppendDeleteEmpty(dst []byte, q entry.QueueID, dispensable []entry.Range) []byte {
	return appendRanges(appendOp(dst, DeleteEmpty, q), dispensable)
}

// AppendPurge appends the removal of all messages up to the given id, except those in the given
// ranges. Dispatcher.PurgeArguments returns that id and those ranges. The op's result has the number
// of messages removed.
func AppendPurge(dst []byte, q entry.QueueID, upto entry.MessageID, except []entry.Range) []byte {
	dst = binary.AppendUvarint(appendOp(dst, Purge, q), uint64(upto))
	return appendRanges(dst, except)
}

// AppendReserve appends an op that allows deliveries up to the given id, even if those messages are
// not enqueued yet. This limit, the high-water mark, never decreases.
func AppendReserve(dst []byte, q entry.QueueID, upto entry.MessageID) []byte {
	return binary.AppendUvarint(appendOp(dst, Reserve, q), uint64(upto))
}

// AppendAddRecipient appends an op that allows deliveries to a gateway's session.
func AppendAddRecipient(dst []byte, session entry.SessionID) []byte {
	return appendOp(dst, AddRecipient, entry.QueueID(session))
}

// AppendRemoveRecipient appends a RemoveRecipient: all messages of the gateway's session have been
// settled or requeued.
func AppendRemoveRecipient(dst []byte, session entry.SessionID) []byte {
	return appendOp(dst, RemoveRecipient, entry.QueueID(session))
}

// AppendMarkRedelivered appends an op that marks a queue's messages up to the high-water mark as
// redelivered; q == 0 means all queues. It is used when a recipient is gone and its unacked
// messages are unknown. Delivery counts don't change.
func AppendMarkRedelivered(dst []byte, q entry.QueueID) []byte {
	return appendOp(dst, MarkRedelivered, q)
}

// appendOp appends an op's kind and its first field of 8 bytes. The ops for recipients pass a session's id as q.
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

// uvarintSize returns the bytes that n takes as a varint, which has 7 bits in each byte.
func uvarintSize(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }
