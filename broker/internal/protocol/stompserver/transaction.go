package stompserver

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
)

// transaction is the part of a channel that waits for COMMIT. The channel itself holds the messages.
type transaction struct {
	deferred []deferred
	held     int  // the bytes of deferred, which count as held memory
	spoiled  bool // one of its frames was refused, so it must not be committed
}

// deferred is what remains to do for a frame at the commit: a settlement, or the receipt of a SEND.
type deferred struct {
	settlement
	receipt
}

func (ch *channel) keep(d deferred) {
	const overhead = 96 // the struct, in a slice that has doubled
	ch.deferred = append(ch.deferred, d)
	ch.held += overhead + len(d.id)
	ch.conn.Hold(overhead + len(d.id))
}

func (c *connection) transactionOf(f *stomp.Frame) (*channel, error) {
	name, found := f.Header("transaction")
	if !found {
		return nil, refuse("Missing transaction", "%q must include a 'transaction' header\n", f.Command)
	}
	if tx := c.transactions[string(name)]; tx != nil {
		return tx, nil
	}
	return nil, refuse("Bad transaction", "Invalid transaction identifier: %.255q\n", name)
}

// spoil marks the transaction of a refused SEND, ACK or NACK, if the frame has one. The client may have sent
// COMMIT already, which would otherwise ack a message without storing its result.
func (c *connection) spoil(f *stomp.Frame) {
	if command := string(f.Command); command != "SEND" && command != "ACK" && command != "NACK" {
		return
	}
	if tx, err := c.transactionOf(f); err == nil {
		tx.spoiled = true
	}
}

func (c *connection) begin(_ context.Context, f *stomp.Frame, r receipt) error {
	name, found := f.Header("transaction")
	switch {
	case !found:
		return refuse("Missing transaction", "\"BEGIN\" must include a 'transaction' header\n")
	case len(name) > maxName:
		return refuse("Invalid header", "transaction is longer than %d bytes", maxName)
	case c.transactions[string(name)] != nil: // RabbitMQ would silently drop the open transaction's frames.
		return refuse("Bad transaction", "The transaction %q has begun already", name)
	}
	tx, err := c.openChannel()
	if err != nil {
		return err
	}
	base.Put(&c.transactions, string(name), tx)
	c.answer(r)
	return tx.EnableTransactions()
}

// commitsMessages reports whether a frame is the COMMIT of a transaction with messages. The frame may be nil.
func (c *connection) commitsMessages(f *stomp.Frame) bool {
	if f == nil || string(f.Command) != "COMMIT" {
		return false
	}
	tx, err := c.transactionOf(f)
	return err == nil && tx.HoldsPublishes()
}

// commit stores the messages first, and then settles. So a failure between the two steps loses nothing.
func (c *connection) commit(ctx context.Context, f *stomp.Frame, r receipt) error {
	tx, err := c.transactionOf(f)
	if err != nil {
		return err
	}
	defer c.endTransaction(f, tx)
	if tx.spoiled {
		return c.aborted("Bad transaction", "the broker has refused one of its frames")
	}
	if slices.ContainsFunc(tx.deferred, func(d deferred) bool { return d.of != nil && !d.of.IsOpen() }) {
		return c.aborted("Subscription not found", "it settles a message whose subscription has ended")
	}
	if slices.ContainsFunc(tx.deferred, func(d deferred) bool { return d.of != nil }) {
		tx.PrecedeAcks()
	}
	// A client that commits and leaves still wants its acks to count.
	if err := tx.finish(tx.Commit(context.WithoutCancel(ctx), func() {})); err != nil {
		return err
	}
	settles, waits := false, r.wanted || slices.ContainsFunc(tx.deferred, func(d deferred) bool { return d.wanted })
	for _, d := range tx.deferred {
		if d.of == nil {
			continue
		}
		if settles, err = true, d.apply(); err != nil {
			return err
		}
	}
	if settles && waits && !c.AwaitStored() {
		return errNotStored()
	}
	for _, d := range tx.deferred {
		c.answer(d.receipt)
	}
	c.answer(r)
	return nil
}

// aborted returns the ERROR for a COMMIT that the broker refuses. The transaction's messages stay unacked. With the
// mode "client", the ACK of any later message would remove them too, although their results were never stored. That
// ACK may be on its way already. So the connection then closes, which requeues the messages.
func (c *connection) aborted(message, cause string) *refusal {
	r := refuse(message, "The transaction is aborted: %s", cause)
	for _, s := range c.subscriptions {
		r.fatal = r.fatal || (s.mode == ackCumulative && s.IsOpen())
	}
	return r
}

// settleAtCommit handles an ACK or a NACK in a transaction. Its receipt can't wait for COMMIT, because some clients
// wait for the receipt first. So it covers only the earlier frames outside of transactions.
func (c *connection) settleAtCommit(f *stomp.Frame, s settlement, r receipt) error {
	tx, err := c.transactionOf(f)
	if err != nil {
		return err
	}
	tx.keep(deferred{settlement: s})
	if err := c.confirm(r); err != nil {
		c.report(err, r) // The error is about another frame, so it must not spoil the transaction.
	}
	return nil
}

func (c *connection) abort(_ context.Context, f *stomp.Frame, r receipt) error {
	tx, err := c.transactionOf(f)
	if err == nil {
		c.endTransaction(f, tx)
		c.answer(r)
	}
	return err
}

func (c *connection) endTransaction(f *stomp.Frame, tx *channel) {
	c.Hold(-tx.held)
	tx.close()
	delete(c.transactions, f.Text("transaction", ""))
}
