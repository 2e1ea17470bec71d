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

// The reader only begins a turn and routes its messages. A goroutine then waits for the queues, and ends the turn.
// If the reader waited itself, the two logs would never work at the same time, and a queue without a leader would
// hold up the client's pings and acknowledgements.

const (
	// lingerTime delays the end of a turn that nobody awaits. A busy writer's next turn ends it without a commit.
	lingerTime = 10 * time.Millisecond
	// maxOpenBytes is the size of a connection's open turns from which the next one waits.
	maxOpenBytes = 1 << 20
	// turnOps is the number of ops before a batch's first retained message: see connection.openTurn.
	turnOps = 2
)

// openTurns holds a connection's turns whose messages may be on their way to the queues. The reader owns it,
// except for finished.
type openTurns struct {
	list     []openTurn // oldest first
	bytes    int64
	messages uint32 // see nextNumber
	// stamp differs between all open turns, and takes one byte. It is the uid of their retained messages.
	// Otherwise the withdrawal of a refused message would also hit an equal, later one.
	stamp    uint64
	finished atomic.Uint64 // the number of the latest turn that may end; 0 if a batch has that op already
}

type openTurn struct {
	finished chan struct{} // closed after those of all earlier turns
	bytes    int64         // of its messages and of those that they have replaced
}

func (t openTurn) isFinished() bool {
	select {
	case <-t.finished:
		return true
	default:
		return false
	}
}

// nextNumber returns a value for answer.retained.
func (o *openTurns) nextNumber() uint32 {
	o.messages = o.messages%math.MaxUint32 + 1
	return o.messages
}

// openTurn makes the batch end the finished turns, and begin a new one. It waits while too many are open.
func (c *connection) openTurn() {
	t, begin := c.server.beginTurn(c.vhost, c.client, c.holder)
	c.awaitTurns(mqttstate.MaxTurns - 1)
	c.batch.turn = t
	c.batch.ops = append(topology.AppendEndTurn(t.appendFence(nil), c.turns.finished.Swap(0)), begin...)
}

// awaitTurns waits until at most so many turns are open, with at most maxOpenBytes.
func (c *connection) awaitTurns(most int) {
	o := &c.turns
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

// routeInTurn does the work that waits for the commit of a batch with retained messages.
func (c *connection) routeInTurn(ctx context.Context, b *batch) error {
	t, retains, o := b.turn, b.retains, &c.turns
	if t.ask((*mqttstate.Turns).MustWait) {
		c.WaitFor(t.await)
	}
	if err := c.runWaiting(b); err != nil {
		return err
	}
	routed := c.Mark()
	open := openTurn{finished: make(chan struct{}), bytes: b.turnBytes}
	earlier := o.list
	o.list = append(o.list, open)
	o.bytes += open.bytes
	o.stamp = (o.stamp + 1) % mqttstate.MaxTurns
	c.server.tasks.Go(func() {
		if len(earlier) > 0 {
			<-earlier[len(earlier)-1].finished
		}
		if routed.AwaitConfirms() && c.State() == messaging.Running { // Otherwise the turn ends with the connection.
			c.finishTurn(ctx, t, retains)
		}
		close(open.finished)
		c.endTurn(ctx, t)
	})
	return nil
}

// finishTurn withdraws a turn's refused messages, and then lets the client know.
func (c *connection) finishTurn(ctx context.Context, t *turn, retains []pendingRetain) {
	if refused := c.answers.refusedOf(retains); len(refused) > 0 {
		if err := t.withdraw(ctx, retains, refused); err != nil {
			c.fail(reasonOf(err))
			return
		}
		c.send(func(dst []byte) []byte { return c.appendHeld(dst, refused) })
	}
	c.turns.finished.Store(t.number)
}

// endTurn commits the end of a finished turn, unless a later turn does that.
func (c *connection) endTurn(ctx context.Context, t *turn) {
	pause := lingerTime
	if t.ask((*mqttstate.Turns).IsAwaited) {
		pause = 0
	}
	for base.Sleep(ctx, pause) == nil && c.turns.finished.Load() == t.number && t.end(ctx) != nil {
		pause = watchTime
	}
}
