package mqttserver

import (
	"cmp"
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// commit saves the batch's changes of the session and its retained messages, and then does the work that had to wait
// for that. It serves both directions, because the sender leaves its acks and saves to the reader: see chores.go.
//
// A limit may refuse a packet's change. That packet and the later ones then leave the batch. The work goes on for the
// earlier packets, and commit returns the refusal at the end.
func (c *connection) commit(ctx context.Context) error {
	c.owed.settle()
	b := c.batch
	c.batch = batch{}
	chores := c.sender.takeChores()
	chores.settle()
	if chores.mustSave {
		b.parts |= mqttstate.FlightsPart
	}
	refusal, err := c.commitBatch(ctx, &b)
	if err != nil {
		return err
	}
	// The queues remember the sequence numbers of QoS 2, to drop repeats. Tell them up to which number they may forget.
	// That number can include a message of this batch, if the client has sent its PUBREL without waiting for PUBREC. So
	// this call must follow the batch's publishes.
	c.SetResolvedUpTo(c.inbound.resolvedUpTo)
	return cmp.Or(c.sender.finish(ctx, chores), refusal)
}

// commitBatch records a batch in the topology, and then does its waiting work, such as publishes and answers.
func (c *connection) commitBatch(ctx context.Context, b *batch) (refusal, err error) {
	if b.isEmpty() && !b.catchesUp {
		return nil, nil
	}
	applied, err := c.record(ctx, b)
	if mqttsessions.IsRefusal(err) {
		refusal = err
		err = c.keepApplied(ctx, b, applied)
	}
	if err != nil {
		return nil, err
	}
	if b.ticket != nil { // The earlier writers of its retained topics must route their messages first.
		return refusal, c.routeInOrder(ctx, b)
	}
	return refusal, c.runWaiting(b)
}

// record commits a batch's ops, and then the changed parts of the session. If a limit refuses an op, the earlier ops
// are applied, and the later ones are not.
func (c *connection) record(ctx context.Context, b *batch) (applied int, err error) {
	ops, limits := b.ops, b.limits(c.server.Store.MQTTLimits())
	if b.parts != 0 {
		ops = topology.AppendChangeSession(ops, c.vhost, c.changeOf(b.parts))
	}
	c.WaitFor(func() { applied, err = c.server.Sessions.RecordWithin(ctx, limits, ops) })
	return applied, err
}

// keepApplied trims a batch to its applied ops, after a limit has refused the next one. The session's change comes
// last, and so was not applied. keepApplied saves the session in a second commit, without any new subscriptions.
//
// For example, a batch with three retained messages has these ops:
//
//	index   0                  1                  2           3           4           5
//	op      end old tickets    begin the ticket   message A   message B   message C   change the session
//
// If the limit refuses B, three ops were applied, of which one is a message. B and C leave the batch, with the work
// that waits from B's packet on.
func (c *connection) keepApplied(ctx context.Context, b *batch, applied int) (err error) {
	messages := applied
	if b.ticket != nil { // A batch without retained messages has no ticket.
		messages -= ticketOps
	}
	// Free the packet ids of the refused messages of QoS 2. Otherwise the client's next attempt would count as a
	// repeat, which is acknowledged but not retained.
	for _, r := range b.dropRefused(messages) {
		c.inbound.forget(r.id)
	}
	if b.parts != 0 {
		change := c.changeOf(b.parts)
		c.WaitFor(func() { err = c.server.Sessions.Change(ctx, c.vhost, change) })
	}
	return err
}

// runWaiting does the work that has waited for a batch's commit, if the connection still holds its session.
func (c *connection) runWaiting(b *batch) error {
	if !c.holdsSession() {
		c.server.dropped[figures.MQTTReplaced].Add(b.messages)
		return errTakenOver
	}
	for _, f := range b.then {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}
