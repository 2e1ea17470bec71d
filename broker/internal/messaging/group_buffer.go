package messaging

import (
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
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
	// lingering is the latest submission, as long as it is in flight and holds only acks. Safe from any goroutine.
	lingering atomic.Pointer[submission]

	bufferedOps
	settled []*channelQueue // queues whose settlements are not in ops yet
	dirty   bool            // whether this buffer is in submitter.dirty

	// A group usually records a producer's sequence number once for all its queues, but a publish can ask each of its
	// queues to keep a record of its own. Only a limited number of queues can do that, so the field "recorded" lists
	// the queues that this connection has asked: see producers.MayRecordForEachQueue.
	recorded    recordedQueues
	annotations []byte // ops that annotate messages (AMQP 1.0), or nil; they must precede the settlements
}

// bufferedOps holds the ops of a buffer's next submission, and what their publishes ask for.
type bufferedOps struct {
	ops       []byte                 // encoded, in order
	published int                    // the number of publishes in ops; acks are appended after them
	early     int                    // how many of those publishes may take effect before their fsync
	confirms  []confirmRange         // confirm tags of the publishes in ops
	unproved  routing.UnprovedRoutes // those publishes' routes that may be outdated; checked before the answer
	entrants  entrants               // those publishes that go to a history
	quorum    replicate.Quorum       // the ack quorum of those publishes
	delays    bool                   // some of those publishes have a message with a delay
	patient   bool                   // some of those publishes must wait for a leader however long it takes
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

// useQuorum must precede each publish that gets a confirm. A submission has only one ack quorum, so useQuorum first
// submits the buffered publishes if they are confirmed at another one.
func (b *groupBuffer) useQuorum(quorum replicate.Quorum) {
	if quorum != b.quorum && len(b.confirms) > 0 {
		b.flush()
	}
	b.quorum = quorum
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
	b.delays = b.delays || from.incoming.Options.Delay.For > 0
	b.unproved.Add(from.incoming.Unproved)
	if t.HasHistory && from.entersHistory(r) {
		b.entrants = append(b.entrants, from.newEntrant(r, properties, body))
	}
	b.markDirty()
}

// confirmTo records the channel and tag for confirming the last publish in b.ops. shared is set if
// other groups must confirm the publish too.
//
// REQUIRES: useQuorum was called before the publish was appended.
func (b *groupBuffer) confirmTo(to *confirms, exchange *routing.ExchangeCounts, tag uint64, mandatory bool, shared *sharedConfirm) {
	op := b.published - 1
	if n := len(b.confirms); n > 0 && shared == nil {
		prev := &b.confirms[n-1]
		isAlike := prev.to == to && prev.exchange == exchange && prev.shared == nil && prev.mandatory == mandatory
		// Extend the previous range if this publish continues it, both in its tags and in its ops. If the range has the
		// tags 5 to 7 as the ops 0 to 2, the tag 8 must be op 3. Another channel's publish may have taken that place.
		if isAlike && tag == prev.last+1 && op == prev.op+int(tag-prev.first) {
			prev.last = tag
			return
		}
	}
	b.confirms = append(b.confirms, confirmRange{to: to, exchange: exchange, first: tag, last: tag, op: op, mandatory: mandatory, shared: shared})
}

// flushIfFull flushes if the ops have reached flushBytes.
func (b *groupBuffer) flushIfFull() {
	if len(b.ops) >= flushBytes {
		b.flush()
	}
}

// flush submits the buffer's annotations, and then its publishes and settlements. It waits while too many submissions
// or bytes are in flight.
func (b *groupBuffer) flush() {
	b.submitAnnotations()
	// A submission with acks for a queue that has moved completes only after the queue's new group has those acks. The
	// confirms of the buffered publishes must not wait for that, so the publishes go first, and alone.
	if b.published > 0 && slices.ContainsFunc(b.settled, (*channelQueue).hasMoved) {
		b.submitOps(settledOps{})
	}
	settled := b.appendSettled()
	b.submitOps(settled)
}

// settledOps describes the settlements among a buffer's ops. The zero value stands for none.
type settledOps struct {
	settlements []groupmsg.Settlement
	ackers      []*Channel // the channels whose close must wait for the submission
	requeues    bool       // some message is ready again only after the commit
	needsFsync  bool       // some settlement must not take effect before its fsync
}

// appendSettled appends the settlements of the queues in b.settled to the ops, and empties that list.
func (b *groupBuffer) appendSettled() (all settledOps) {
	for _, s := range b.settled {
		s.listed = false
		all.needsFsync = all.needsFsync || !s.early
		all.ackers = s.appendAcker(all.ackers)
		isPrompt := s.mayRequeuePromptly()
		all.requeues = all.requeues || len(s.released)+len(s.postponed) > 0 || (!isPrompt && len(s.requeued)+len(s.nacked) > 0)
		if b.ops == nil {
			b.ops = raftgroup.TakeOps()
		}
		b.ops, all.settlements = s.appendOps(b.ops, all.settlements, isPrompt, &b.submitter.cpu.slot, b.submitter.tally)
	}
	clear(b.settled)
	b.settled = b.settled[:0]
	return all
}

// submitOps makes one submission of the buffered ops, if there are any.
func (b *groupBuffer) submitOps(settled settledOps) {
	if len(b.ops) == 0 {
		return
	}
	s := &submission{confirms: b.confirms, unproved: b.unproved, ackers: settled.ackers}
	if len(b.entrants) > 0 {
		s.entrants, s.answered = b.entrants, make(chan struct{})
		b.submitter.entered = s.answered
	}
	s.Submission = gateway.Submission{Ops: b.ops, Quorum: b.quorum, Settlements: settled.settlements, Delays: b.delays}
	// If no leader applies the submission in time, its publishes with confirms are nacked, unless one is patient. The
	// gateway may drop the submission only if such nacks tell the client of the loss. It must never drop settlements.
	s.WantsConfirm = len(b.confirms) > 0 && !b.patient
	s.NoTimeout = !s.WantsConfirm || len(settled.settlements) > 0
	// The leader may delay the submission briefly if its publishers send on without waiting for their confirms.
	s.MayWait = b.submitter.inFlight.arePipelining(b.confirms)
	if !b.submitter.promises {
		// No client waits for the commit of an ack, or of a prompt requeue.
		s.MayLinger = b.published == 0 && !settled.requeues
		s.Early = b.early == b.published && !settled.needsFsync
		b.pace.begin(s) // It may set MayWait, if the client redeclares its queue before each publish.
	}
	b.bufferedOps = bufferedOps{quorum: replicate.QuorumMajority}
	b.submitAsReader(s)
}

// hurry stops the acks in flight from waiting for other ops. It sends an empty submission, which never waits, and
// so takes the earlier ones along. Safe from any goroutine.
func (b *groupBuffer) hurry() {
	if acks := b.lingering.Swap(nil); acks != nil {
		b.group.Submit(&gateway.Submission{Ops: raftgroup.TakeOps(), Early: acks.Early})
	}
}
