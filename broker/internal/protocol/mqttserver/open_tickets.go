package mqttserver

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The reader only begins a ticket and routes its messages. A goroutine then waits for the queues, and ends the ticket.
// If the reader waited itself, the two logs would never work at the same time, and a queue without a leader would
// hold up the client's pings and acknowledgements.

const (
	// lingerTime delays the end of a ticket that nobody awaits. A busy writer's next ticket ends it without a commit.
	lingerTime = 10 * time.Millisecond
	// maxOpenBytes is the size of a connection's open tickets from which the next one waits.
	maxOpenBytes = 1 << 20
	// ticketOps is the number of ops before a batch's first retained message: see connection.openTicket.
	ticketOps = 2
)

// openTickets holds a connection's tickets whose messages may be on their way to the queues. The reader owns it,
// except for finished.
type openTickets struct {
	list     []openTicket // oldest first
	bytes    int64
	messages uint32 // see nextNumber
	// stamp differs between all open tickets, and takes one byte. It is the uid of their retained messages.
	// Otherwise the withdrawal of a refused message would also hit an equal, later one.
	stamp    uint64
	finished atomic.Uint64 // the number of the latest ticket that may end; 0 if a batch has that op already
}

type openTicket struct {
	finished chan struct{} // closed after those of all earlier tickets
	bytes    int64         // of its messages and of those that they have replaced
}

func (t openTicket) isFinished() bool {
	select {
	case <-t.finished:
		return true
	default:
		return false
	}
}

// nextNumber returns a value for answer.retained.
func (o *openTickets) nextNumber() uint32 {
	o.messages = o.messages%math.MaxUint32 + 1
	return o.messages
}

// openTicket makes the batch end the finished tickets, and begin a new one. It waits while too many are open.
func (c *connection) openTicket() {
	t, begin := c.server.beginTicket(c.vhost, c.client, c.holder)
	c.awaitTickets(mqttstate.MaxTickets - 1)
	c.batch.ticket = t
	c.batch.ops = append(topology.AppendEndTicket(t.appendFence(nil), c.tickets.finished.Swap(0)), begin...)
}

// awaitTickets waits until at most so many tickets are open, with at most maxOpenBytes.
func (c *connection) awaitTickets(most int) {
	o := &c.tickets
	for len(o.list) > 0 {
		oldest := o.list[0]
		if !oldest.isFinished() {
			if len(o.list) <= most && o.bytes <= maxOpenBytes {
				return
			}
			c.WaitFor(func() { <-oldest.finished })
		}
		o.list = o.list[1:]
		o.bytes -= oldest.bytes
	}
}

// routeInOrder does the work that waits for the commit of a batch with retained messages.
func (c *connection) routeInOrder(ctx context.Context, b *batch) error {
	t, retains, o := b.ticket, b.retains, &c.tickets
	if t.ask((*mqttstate.Tickets).MustWait) {
		c.WaitFor(t.await)
	}
	if err := c.runWaiting(b); err != nil {
		return err
	}
	routed := c.Mark()
	open := openTicket{finished: make(chan struct{}), bytes: b.ticketBytes}
	earlier := o.list
	o.list = append(o.list, open)
	o.bytes += open.bytes
	o.stamp = (o.stamp + 1) % mqttstate.MaxTickets
	c.server.tasks.Go(func() {
		if len(earlier) > 0 {
			<-earlier[len(earlier)-1].finished
		}
		if routed.AwaitConfirms() && c.State() == messaging.Running { // Otherwise the ticket ends with the connection.
			c.finishTicket(ctx, t, retains)
		}
		close(open.finished)
		c.endTicket(ctx, t)
	})
	return nil
}

// finishTicket withdraws a ticket's refused messages, and then lets the client know.
func (c *connection) finishTicket(ctx context.Context, t *ticket, retains []pendingRetain) {
	if refused := c.answers.refusedOf(retains); len(refused) > 0 {
		if err := t.withdraw(ctx, retains, refused); err != nil {
			c.fail(reasonOf(err))
			return
		}
		c.send(func(dst []byte) []byte { return c.appendHeld(dst, refused) })
	}
	c.tickets.finished.Store(t.number)
}

// endTicket commits the end of a finished ticket, unless a later ticket does that.
func (c *connection) endTicket(ctx context.Context, t *ticket) {
	pause := lingerTime
	if t.ask((*mqttstate.Tickets).IsAwaited) {
		pause = 0
	}
	for base.Sleep(ctx, pause) == nil && c.tickets.finished.Load() == t.number && t.end(ctx) != nil {
		pause = watchTime
	}
}
