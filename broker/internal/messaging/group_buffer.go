package messaging

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// flushBytes is the size at which a buffer's ops are submitted even if more input can be read
// without waiting.
const flushBytes = 256 << 10

// groupBuffer collects the ops of one connection for one queue group until they are
// submitted. The connection's reader owns the fields unless their comments say otherwise.
type groupBuffer struct {
	submitter *submitter
	id        entry.GroupID
	group     Group
	receiver  gateway.Receiver   // takes deliveries; used by the group's goroutine
	window    outbox.GroupWindow // guarded by the outbox's lock
	// provisional is set if a submission has completed before it was on the disks of a majority: see
	// stored.go. Guarded by the outbox's lock.
	provisional bool
	pace        redeclarePace // recognizes a client that redeclares before each publish; safe from any goroutine

	ops       []byte                 // encoded, in order
	published int                    // the number of publishes in ops; acks are appended after them
	early     int                    // how many of those publishes may take effect before their fsync
	confirms  []confirmRange         // confirm tags of the publishes in ops
	unproved  routing.UnprovedRoutes // those publishes' routes that may be outdated; checked before the answer
	quorum    replicate.Quorum       // the ack quorum of those publishes
	delays    bool                   // some of those publishes have a message with a delay
	patient   bool                   // some of those publishes must wait for a leader however long it takes
	settled   []*channelQueue        // queues whose settlements are not in ops yet
	dirty     bool                   // whether this buffer is in submitter.dirty

	// A group usually records a producer's sequence number once for all its queues, but a publish can ask each of its
	// queues to keep a record of its own. Only a limited number of queues can do that, so the field "recorded" lists
	// the queues that this connection has asked: see producers.MayRecordForEachQueue.
	recorded    recordedQueues
	annotations []byte // ops that annotate messages (AMQP 1.0), or nil; they must precede the settlements
}

// GroupID implements routing.Buffer.
func (b *groupBuffer) GroupID() entry.GroupID { return b.id }

// bufferOf returns the buffer that submitter.BufferFor has given to a route's target.
func bufferOf(t *routing.Target) *groupBuffer { return t.Buffer.(*groupBuffer) }

// quorumFor returns the ack quorum of a publish to t. That is normally the quorum of t's queues. The argument "least"
// is a minimum that the publish itself asks for, for example in a header. That minimum has no effect if it is the
// weakest quorum, or if the queues are in memory.
func (b *groupBuffer) quorumFor(t *routing.Target, least replicate.Quorum) replicate.Quorum {
	if least == replicate.QuorumLeader || b.id >= entry.Volatile {
		return t.Quorum
	}
	return b.submitter.service.quorums.Load().ForPublish(t.Quorum, least)
}

// markDirty schedules the buffer for the connection's next flush.
func (b *groupBuffer) markDirty() {
	if !b.dirty {
		b.dirty = true
		b.submitter.flushLater(b)
	}
}

// prepare must precede each publish. It submits the buffered publishes if the next one can't share their
// submission, because it is confirmed at another ack quorum. The arguments describe the next publish: whether it
// gets a confirm, its ack quorum, and whether its message has a delay.
func (b *groupBuffer) prepare(confirmed bool, quorum replicate.Quorum, delayed bool) {
	if confirmed && quorum != b.quorum && len(b.confirms) > 0 {
		b.flush()
	}
	b.delays = b.delays || delayed
	if confirmed {
		b.quorum = quorum
	}
}

// enqueue appends the channel's complete publish to the ops.
func (b *groupBuffer) enqueue(from *Publisher, r *routing.Route, t *routing.Target, properties, body []byte) {
	if b.ops == nil {
		b.ops = raftgroup.TakeOps()
	}
	b.ops = from.appendOrigin(b.ops, r, t)
	b.ops = from.incoming.Options.AppendPublish(b.ops, t.Queues, r.Exchange, r.Key, properties, len(body))
	b.ops = append(b.ops, body...)
	b.published++
	b.unproved.Add(from.incoming.Unproved)
	b.markDirty()
}

// confirmTo records the channel and tag for confirming the last publish in b.ops. shared is set if
// other groups must confirm the publish too.
//
// REQUIRES: prepare was called before the publish was appended.
func (b *groupBuffer) confirmTo(to *confirms, tag uint64, mandatory bool, shared *sharedConfirm) {
	op := b.published - 1
	if n := len(b.confirms); n > 0 && shared == nil {
		prev := &b.confirms[n-1]
		isAlike := prev.to == to && prev.shared == nil && prev.mandatory == mandatory
		// Extend the previous range if this publish continues it, both in its tags and in its ops. If the range has the
		// tags 5 to 7 as the ops 0 to 2, the tag 8 must be op 3. Another channel's publish may have taken that place.
		if isAlike && tag == prev.last+1 && op == prev.op+int(tag-prev.first) {
			prev.last = tag
			return
		}
	}
	b.confirms = append(b.confirms, confirmRange{to: to, first: tag, last: tag, op: op, mandatory: mandatory, shared: shared})
}

// flush submits the buffer's ops. It waits while too many submissions or bytes are in flight. It appends the
// settlements to the publishes in b.ops, empties the buffer, and sets the submission's flags from its contents.
//
// Three flags trade delay against work:
//
//   - MayLinger lets the leader delay a submission without publishes and requeues. No client waits for an ack, but a
//     requeued message must be redelivered promptly.
//   - MayWait allows a briefer delay, if all publishers with confirms send on without waiting for them. For publishes
//     without confirms, redeclarePace.begin may set it.
//   - Early lets the submission take effect before its fsync, if each of its publishes and settlements may.
//
// A flush for Connection.AwaitStored sets submitter.promises, which rules out MayLinger, Early and redeclarePace.
//
// Two flags say what happens if no leader applies the submission in time. The gateway may drop it only if nacks tell
// the client of the loss, and it must never drop settlements:
//
//	contents                                  NoTimeout   WantsConfirm   after the timeout
//	publishes with confirms                   false       true           nacked, and dropped
//	publishes with confirms, and settlements  true        true           nacked, but kept
//	no confirms, or a patient publish         true        false          kept, without a nack
func (b *groupBuffer) flush() {
	b.submitAnnotations()
	// A submission with acks for a relocated queue completes only after the queue's new group has those acks too. The
	// confirms of the buffered publishes must not wait for that. So hide the settlements, and submit the publishes
	// alone first.
	if settled := b.settled; b.published > 0 && slices.ContainsFunc(settled, (*channelQueue).hasRelocated) {
		b.settled = nil
		b.flush()
		b.settled = settled
	}
	var settlements []gateway.Settlement
	var relocated []relocatedAcks // the acks that must follow their queue to another group
	var ackers []*Channel         // the channels whose close must wait for this submission
	mayLinger := b.published == 0 && !b.submitter.promises
	allEarly := b.early == b.published && !b.submitter.promises
	for _, s := range b.settled {
		s.listed = false
		allEarly = allEarly && s.early
		ackers = s.appendAcker(ackers)
		mayLinger = mayLinger && len(s.requeued)+len(s.nacked)+len(s.released) == 0
		if b.ops == nil {
			b.ops = raftgroup.TakeOps()
		}
		relocated = s.appendRelocated(relocated)
		b.ops, settlements = s.appendOps(b.ops, settlements, &b.submitter.cpu.slot, b.submitter.tally)
	}
	clear(b.settled)
	b.settled = b.settled[:0]
	if len(b.ops) == 0 {
		return
	}
	ops, confirms, quorum, delays := b.ops, b.confirms, b.quorum, b.delays
	timesOut := len(confirms) > 0 && !b.patient
	unproved := b.unproved
	b.delays, b.patient, b.unproved = false, false, routing.UnprovedRoutes{}
	b.ops, b.published, b.early, b.confirms, b.quorum = nil, 0, 0, nil, replicate.QuorumMajority
	s := &submission{confirms: confirms, unproved: unproved, relocated: relocated, ackers: ackers, Submission: gateway.Submission{
		Ops: ops, Quorum: quorum, Settlements: settlements,
		NoTimeout: len(settlements) > 0 || !timesOut, WantsConfirm: timesOut,
		MayLinger: mayLinger, MayWait: b.submitter.inFlight.arePipelining(confirms), Delays: delays, Early: allEarly,
	}}
	if !b.submitter.promises {
		b.pace.begin(s) // The publishes may also linger if the client redeclares its queue before each.
	}
	b.submitAsReader(s)
}
