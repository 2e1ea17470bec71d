package messaging

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/replicate"
)

const (
	// maxTxBytes bounds what one transaction may hold until its commit.
	maxTxBytes = 128 << 20
	// A transaction larger than txEntryBytes is committed in several entries. One huge entry would
	// block its group and the network to the mirrors for too long.
	txEntryBytes = 4 << 20
	// referenceBytes is a queue's memory overhead per message.
	referenceBytes = 40
)

// transaction buffers a channel's publishes and settlements until Commit. Each group then gets
// its part of the transaction as one submission, which is applied atomically. A very large part is
// split into several submissions. An ack must never be stored without the transaction's publishes, so the
// settlements are often submitted in a second step: see tx_order.go. Only the goroutine that owns the channel uses a
// transaction.
type transaction struct {
	parts       []txPart
	settled     []txSettlement
	returns     []byte // the encoded returns of unroutable mandatory publishes
	bytes       int    // memory that the publishes will need in their groups; counts toward Config.MaxHeld
	relocations uint64 // value of Metadata.Relocations before the first publish
	fansOut     bool   // some publish is routed to more than one queue: see copyForRelocatedQueues
	carriesAcks bool   // there is one part, with acks that its group applies only if it stores the publishes
	acksFollow  bool   // acks wait for the publishes: see takeDependent and Channel.PrecedeAcks
	// fewestGroups is the smallest number of groups that one publish goes to, among the publishes that go to several.
	// It is 0 if there is no such publish. See mayHaveLostFanOut.
	fewestGroups int
	unproved     routing.UnprovedRoutes // routes that may be outdated, and are checked before the commit is answered
	entrants     entrants               // the publishes to a history
	traced       []*traces.Traced       // the publishes that traces follow
	// refusal is set if a publish was unrefreshed, which means that its wait for an up-to-date topology has failed.
	// The commit then submits nothing, and fails.
	refusal error
	// firstReturn is the size of the first return in the field returns. hasReceipt is set by AckReceipt.
	firstReturn int
	hasReceipt  bool
}

// transactions owns a channel's open transaction, and gives its memory back if it is dropped.
type transactions struct {
	holding *holding
	tracer  *tracer

	open        *transaction // nil unless the channel has transactions
	uncommitted uncommitted
}

// uncommitted counts the contents of a channel's open transaction. Any goroutine may read it.
type uncommitted struct{ publishes, settlements atomic.Uint32 }

// begin gives the channel an empty transaction.
func (ts *transactions) begin() {
	ts.open = new(transaction)
	ts.uncommitted.publishes.Store(0)
	ts.uncommitted.settlements.Store(0)
}

// txPart holds a transaction's ops for one group. Each element of "full" becomes one submission, and "ops" becomes the
// last one. For example, 10 MiB of small publishes become three submissions, of about 4, 4 and 2 MiB.
type txPart struct {
	buffer *groupBuffer
	full   [][]byte // earlier ops, in chunks of txEntryBytes or a little more
	ops    []byte
	// quorum is the strongest ack quorum among the part's publishes. If the part has settlements,
	// or acks wait for it, the quorum is at least a majority.
	quorum      replicate.Quorum
	settlements []groupmsg.Settlement
	delays      bool // some publish is delayed
	// needsQueue makes the commit fail if a publish of this part finds all its queues deleted. It is set if some
	// mandatory publish goes only to this group, because it is then too late to return the message. If acks depend on
	// the publishes, takeDependent also sets it for publishes that are not mandatory (hasSolePublish).
	needsQueue bool
	// hasSolePublish is set if any publish, mandatory or not, goes only to this group.
	hasSolePublish bool
}

// txSettlement is a delivery that was acked, nacked or rejected.
type txSettlement struct {
	tag      uint64 // 0 for the ack of a Receipt
	delivery unackedDelivery
	to       Outcome
}

// EnableTransactions makes the channel's publishes and settlements wait for Commit from now on.
func (ch *Channel) EnableTransactions() error {
	if ch.Publisher.mode.Load() == modeConfirm {
		return amqp.PreconditionFailed("cannot switch from confirm to tx mode")
	}
	if ch.transactions.open == nil {
		ch.transactions.begin()
	}
	ch.Publisher.mode.Store(modeTx)
	return nil
}

// publish buffers the channel's complete publish. It returns an error if that makes the transaction too large.
func (tx *transaction) publish(from *Publisher, r *routing.Route, properties, body []byte) error {
	tx.noteRoute(&from.incoming, r)
	added := 0
	if len(r.Targets) == 0 && from.incoming.mandatory { // The client gets the return only after a successful commit.
		before := len(tx.returns)
		tx.returns = from.channel.appendReturn(tx.returns, r, properties, body)
		added = len(tx.returns) - before
		tx.firstReturn = cmp.Or(tx.firstReturn, added)
	}
	for i := range r.Targets {
		t := &r.Targets[i]
		added += tx.part(bufferOf(t)).addPublish(from, r, t, properties, body)
	}
	if from.entersHistory(r) {
		e := from.newEntrant(r, properties, body)
		tx.entrants = append(tx.entrants, e)
		added += e.Size
	}
	from.transactions.uncommitted.publishes.Add(1)
	tx.bytes += added
	from.parts.holding.add(added)
	// The limit has a margin for one message of the largest size.
	if tx.bytes > maxTxBytes+int(from.parts.broker.maxMessageSize) {
		return amqp.PreconditionFailed("transaction larger than %d bytes", maxTxBytes)
	}
	return nil
}

// noteRoute records the facts about a publish's route that the commit will need.
func (tx *transaction) noteRoute(in *incoming, r *routing.Route) {
	if len(tx.parts) == 0 {
		tx.relocations = r.Relocations
	}
	tx.unproved.Add(in.Unproved)
	groups := len(r.Targets)
	tx.fansOut = tx.fansOut || groups > 1 || (groups == 1 && len(r.Targets[0].Queues) > 1)
	if groups > 1 && (tx.fewestGroups == 0 || groups < tx.fewestGroups) {
		tx.fewestGroups = groups
	}
	if !in.Unrefreshed {
		return
	}
	// The publish may have missed a queue, so the commit must fail.
	if groups == 0 {
		tx.refusal = partialCompletion() // as for a refused publish
	} else {
		tx.refusal = amqp.InternalError("transaction not committed: %v", routing.ErrOutdated)
	}
}

// addPublish encodes a publish for the part's group, and returns the memory that it will need there.
func (p *txPart) addPublish(from *Publisher, r *routing.Route, t *routing.Target, properties, body []byte) (bytes int) {
	o := &from.incoming.Options
	p.requireQuorum(p.buffer.quorumFor(t, o.MinQuorum))
	if len(r.Targets) == 1 {
		p.hasSolePublish = true
		p.needsQueue = p.needsQueue || from.incoming.mandatory
	}
	p.delays = p.delays || o.Delay.For > 0
	p.cutIfFull()
	before := len(p.ops)
	p.ops = from.appendOrigin(p.ops, r, t)
	p.ops = o.AppendPublish(p.ops, t.Queues, r.Exchange, r.Key, properties, len(body))
	p.ops = append(p.ops, body...)
	return len(p.ops) - before + len(t.Queues)*referenceBytes
}

// cutIfFull begins the part's next submission, if the ops have reached txEntryBytes.
func (p *txPart) cutIfFull() {
	if len(p.ops) >= txEntryBytes {
		p.full = append(p.full, p.ops)
		p.ops = nil
	}
}

// drop forgets a closing channel's open transaction, if it has one.
func (ts *transactions) drop() {
	if ts.open != nil {
		ts.tracer.traceRollback(ts.open)
		ts.holding.add(-ts.open.bytes)
		ts.open = nil
	}
}

// part returns the part for a group.
func (tx *transaction) part(b *groupBuffer) *txPart {
	for i := range tx.parts {
		if tx.parts[i].buffer == b {
			return &tx.parts[i]
		}
	}
	tx.parts = append(tx.parts, txPart{buffer: b, quorum: replicate.QuorumLeader})
	return &tx.parts[len(tx.parts)-1]
}

// Commit submits the transaction and answers when every group has applied its part. After a success, the client gets
// the buffered returns, and then the answer. The settlements may have to wait for the publishes, in a second
// transaction, "later": see tx_order.go.
//
// Example: a worker acks a message from group 1, and publishes its result to group 2. Then tx has one part, for
// group 2, and "later" has the ack. Group 1 gets the ack only when a majority of group 2 has the result.
func (ch *Channel) Commit(ctx context.Context, answer func()) error {
	if ch.Publisher.mode.Load() != modeTx {
		return amqp.PreconditionFailed("channel is not transactional")
	}
	tx := ch.transactions.open
	if tx.refusal == nil && tx.hasReceipt && len(tx.returns) > 0 { // The ack would count, and the result would be lost.
		ch.Send(func(dst []byte) []byte { return append(dst, tx.returns[:tx.firstReturn]...) })
		tx.refusal = amqp.PreconditionFailed("transaction not committed: a mandatory message reaches no queue")
	}
	if tx.refusal != nil {
		// The error closes the channel, which requeues the messages that the transaction has settled. That must not
		// count against their delivery limit. Rollback would make them unacked again, and the close counts each unacked
		// delivery as failed. So the transaction is only dropped.
		ch.transactions.drop()
		ch.transactions.begin()
		return tx.refusal
	}
	ch.transactions.begin()
	ch.conn.submitter.flush()
	tx.followRelocations(ch.conn)
	later := tx.takeDependent()
	tx.appendSettled(ch, &ch.conn.cpu.slot, &ch.conn.tally)
	ch.conn.submitter.beginCommit() // Relocations now wait until all parts are submitted.
	withTimeout := func(ctx context.Context) (context.Context, context.CancelFunc) {
		return tx.commitContext(ctx, later)
	}
	ch.runWithin(ctx, withTimeout, func(ctx context.Context) error {
		defer ch.conn.Hold(-tx.bytes) // Release the memory that transaction.publish has counted.
		if err := tx.commitBefore(ctx, ch, later); err != nil {
			return explainCommit(err)
		}
		ch.conn.Send(func(dst []byte) []byte { return append(dst, tx.returns...) })
		answer()
		return nil
	})
	return nil
}

// commitContext allows one gateway.CallTimeout for each submission, and one more for "later", which may be nil. With
// "later", the commit also goes on briefly after its client has left, so that the acks still count.
func (tx *transaction) commitContext(ctx context.Context, later *transaction) (context.Context, context.CancelFunc) {
	limit := time.Duration(max(tx.entries(), 1)) * gateway.CallTimeout
	if later != nil {
		return outlastClient(ctx, limit+gateway.CallTimeout)
	}
	return context.WithTimeout(ctx, limit)
}

// explainCommit returns what the client is told about a failed commit.
func explainCommit(err error) error {
	switch err {
	case errRefused:
		return partialCompletion()
	case routing.ErrOutdated:
		return amqp.InternalError("transaction not confirmed: %v", err)
	}
	return amqp.InternalError("transaction not committed: %v", err)
}

// partialCompletion has RabbitMQ's text for a transaction with a refused publish.
func partialCompletion() error { return amqp.PreconditionFailed("partial tx completion") }

// appendSettled appends the settlements to the parts of their groups. It first sorts them into their channelQueues,
// so that one op can cover many messages of a queue. The slot and the tally must belong to the calling goroutine.
func (tx *transaction) appendSettled(ch *Channel, slot *slots.Slot, counted *tally) {
	var channelQueues []*channelQueue
	for _, s := range tx.settled {
		from := s.delivery.channelQueue
		if from.empty() { // This is its first settlement, so each channelQueue is added once.
			channelQueues = append(channelQueues, from)
		}
		from.add(s.delivery.message, s.to)
	}
	for _, s := range channelQueues {
		p := tx.part(s.buffer)
		p.requireMajority()
		p.ops, p.settlements = s.appendOps(p.ops, p.settlements, false, slot, counted)
	}
	ch.prefetch.free()
}

// requireMajority makes the part complete only when no election can undo it.
func (p *txPart) requireMajority() { p.requireQuorum(replicate.QuorumMajority) }

// requireQuorum raises the part's ack quorum to the given one, if that is stronger.
func (p *txPart) requireQuorum(quorum replicate.Quorum) {
	p.quorum = p.buffer.submitter.service.quorums.Load().Stronger(p.quorum, quorum)
}

// entries returns how many submissions the transaction needs.
func (tx *transaction) entries() (n int) {
	for i := range tx.parts {
		n += len(tx.parts[i].full) + 1
	}
	return n
}

// txResult is the result of some submissions of a transaction.
type txResult struct {
	err          error
	skippedAcks  bool // the group has ignored the acks that depended on the publishes: see tx_order.go
	withoutQueue int  // the submissions in which a publish has found all its queues deleted
}

// commit submits every part and waits for all results. REQUIRES: submitter.beginCommit was called.
func (tx *transaction) commit(ctx context.Context, c *Connection) (all txResult) {
	entries := tx.entries()
	results := make(chan txResult, entries)
	// Submit every part, even if the commit times out meanwhile: see txPart.submit.
	c.work.Go(func() {
		for i := range tx.parts {
			tx.parts[i].submit(tx.unproved, func(r txResult) { results <- r })
		}
		c.submitter.endCommit()
	})
	for range entries {
		select {
		case r := <-results:
			all.err = cmp.Or(r.err, all.err)
			all.skippedAcks = all.skippedAcks || r.skippedAcks
			all.withoutQueue += r.withoutQueue
		case <-ctx.Done():
			return txResult{err: ctx.Err()}
		}
	}
	return all
}

// Rollback drops the transaction's publishes. The deliveries that the transaction settled become
// unacked again.
func (ch *Channel) Rollback() error {
	if ch.Publisher.mode.Load() != modeTx {
		return amqp.PreconditionFailed("channel is not transactional")
	}
	settled := ch.transactions.open.settled
	ch.transactions.drop()
	ch.transactions.begin()
	for _, s := range settled {
		if s.tag == 0 {
			continue
		}
		ch.unacked.restore(s.tag, s.delivery)
		from := s.delivery.channelQueue
		// The checks for the consumer timeout may have stopped while the delivery counted as settled. Restart them.
		ch.conn.supervisor.watch(from.timeout(from.queue))
	}
	return nil
}

// submit submits the part of a transaction that belongs to one group. It runs on a goroutine that
// Commit starts.
//
// The callback is called once for each submission, with an error if no leader accepts the
// submission in time. A part with acks is kept even after that error, and is retried in full with
// the next leader. The reason is that the channel has already forgotten the acked messages. If the
// acks were dropped, those messages would be delivered again as new ones.
func (p *txPart) submit(unproved routing.UnprovedRoutes, result func(txResult)) {
	for i, ops := range append(p.full, p.ops) {
		s := &submission{result: result, unproved: unproved, needsQueue: p.needsQueue, Submission: gateway.Submission{
			Ops: ops, Quorum: p.quorum, NoTimeout: len(p.settlements) > 0, WantsConfirm: true, Delays: p.delays,
		}}
		if i == len(p.full) { // The settlements' ops are in the last submission.
			s.Settlements = p.settlements
		}
		// This goroutine holds no CPU slot and has counted nothing, so it passes an empty slot and tally.
		p.buffer.submit(s, new(slots.Slot), new(tally))
	}
}
