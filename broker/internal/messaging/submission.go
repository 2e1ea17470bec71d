package messaging

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// submission is a gateway.Submission in flight, with the publishes that it confirms.
type submission struct {
	gateway.Submission
	buffer   *groupBuffer
	size     int
	confirms []confirmRange
	result   func(error) // receives a transaction's result, on the group's goroutine
	// needsQueue is transaction.needsQueue.
	needsQueue bool
}

// submit waits until the flow-control windows have room for a submission, and then hands the
// submission to the group. The slot and the tally must belong to the calling goroutine.
func (b *groupBuffer) submit(s *submission, slot *slots.Slot, counted *tally) {
	s.buffer, s.size, s.Done = b, len(s.Ops), s.complete
	b.conn.service.held.addHuge(s.size)
	// A dead connection still submits the acks and publishes that it has read.
	if out := &b.conn.outbox; !out.tryReserve(&b.window, s.size, counted) {
		b.conn.wait(slot, func() { out.reserveFor(&b.window, s.size) })
	}
	b.group.Submit(&s.Submission)
}

// submit submits the part of a transaction that belongs to one group. It runs on a goroutine that
// Commit starts.
//
// The callback is called once for each submission, with an error if no leader accepts the
// submission in time. A part with acks is kept even after that error, and is retried in full with
// the next leader. The reason is that the channel has already forgotten the acked messages. If the
// acks were dropped, those messages would be delivered again as new ones. The acks go into the last
// submission, so that they are never applied without the publishes.
func (p *txPart) submit(needsQueue bool, result func(error)) {
	for i, ops := range append(p.full, p.ops) {
		s := &submission{result: result, needsQueue: needsQueue, Submission: gateway.Submission{
			Ops: ops, Quorum: p.quorum, NoTimeout: len(p.settlements) > 0, WantsConfirm: true, Delays: p.delays,
		}}
		if i == len(p.full) {
			s.Settlements = p.settlements
		}
		p.buffer.submit(s, new(slots.Slot), new(tally))
	}
}

// complete confirms the publishes of a submission, and nacks those that the group
// refused. Called on the group's goroutine.
func (s *submission) complete(o raftgroup.Outcome) {
	c, err := s.buffer.conn, o.Err
	if len(o.Ops) > 0 {
		o.Ops = c.outbox.refuseOrphans(s.confirms, o.Ops)
	}
	if err == nil && refusals(o.Ops) {
		s.confirms, err = splitRefused(s.confirms, o.Ops), errRefused
	}
	if err == nil && s.needsQueue && slices.ContainsFunc(o.Ops, func(r queue.OpResult) bool { return r.Code == queue.NoQueue }) {
		err = errRefused
	}
	untold := err == errRefused && s.result == nil && refusesUnconfirmed(s.confirms, o.Ops)
	failed := o.Err != nil || slices.ContainsFunc(o.Ops, cameLate)
	out, acked := &c.outbox, uint64(0)
	out.mu.Lock()
	for _, r := range s.confirms {
		nack := o.Err != nil || r.refused
		if failed {
			r.to.confirms.failed.Store(true)
		}
		if r.shared != nil {
			r.shared.left--
			r.shared.refused = r.shared.refused || nack
			if r.shared.left > 0 {
				continue
			}
			nack = r.shared.refused
		}
		out.putConfirms(r.to, r.first, r.last, nack)
		if !nack {
			acked += r.last - r.first + 1
		}
	}
	c.counts.Confirm += acked
	out.mu.failed = out.mu.failed || failed
	out.mu.refused = out.mu.refused || untold
	s.buffer.provisional = s.buffer.provisional || isProvisional(&o)
	s.buffer.window.release(s.size)
	out.release(&out.mu.submissions, s.size)
	out.mu.Unlock()
	s.buffer.window.shared.wakeNext()
	c.service.held.removeHuge(s.size)
	if s.result != nil {
		s.result(err)
	}
}

// deadLetterBytes is the size that is assumed for every rejected message, whatever its real size.
// It counts against the connection's limit on pending dead letters.
const deadLetterBytes = 1 << 10

// deadLetter hands rejected messages to the group's dead-letter worker. It blocks while too many of
// the connection's messages wait to be dead-lettered. This throttles a client that rejects faster
// than the worker publishes.
func (b *groupBuffer) deadLetter(ch *Channel, q *topology.Queue, messages []entry.Range) {
	size := 0
	for _, r := range messages {
		size += int(r.Len()) * deadLetterBytes
	}
	c := b.conn
	c.wait(&c.slot, func() { c.outbox.reserve(&c.outbox.mu.deadLetters, size) })
	c.outbox.mu.Lock()
	ch.dying.count++
	c.outbox.mu.Unlock()
	b.group.DeadLetter(ch.id, q, messages, func() {
		c.outbox.mu.Lock()
		c.outbox.release(&c.outbox.mu.deadLetters, size)
		waiting := ch.dying.finishOne()
		c.outbox.mu.Unlock()
		for _, done := range waiting {
			done()
		}
	})
}
