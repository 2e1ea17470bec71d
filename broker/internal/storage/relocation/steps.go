package relocation

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/queue"
)

// phase says how far a carrier has come. It only moves down this list, and may skip phases. It is not
// stored: a new carrier begins at the top, so every step must be safe to repeat.
type phase uint8

const (
	// awaitingConsumers is the first phase for a queue with a single active consumer. The clients' consumers
	// attach to the new group before they leave the former one: see arrival.go in package queue. If the new
	// group delivered before that, the wrong consumer could become active.
	awaitingConsumers phase = iota
	// carryingReady is the first phase for all other queues. The new group holds back the messages that
	// were published after the switch, so that they don't overtake the carried ones.
	carryingReady
	// carryingDelayed means that the new group has all ready messages, but still waits for the delayed ones.
	carryingDelayed
	// draining means that the new group waits for nothing. The former group keeps the queue for its
	// unacked messages and for late publishes.
	draining
)

// step is an action of an idle carrier.
type step uint8

const (
	wait            step = iota // do nothing until the next count
	expelConsumers              // detach the clients' consumers from the former group
	announceReady               // tell the new group that it has all ready messages
	readDelayed                 // begin a pass over the delayed messages
	announceDelayed             // tell the new group that it has all delayed messages
	dropQueue                   // remove the queue from the former group, once no publish can reach it
)

// facts describe the queue in its former group, and the carrier.
type facts struct {
	hasReady     bool // a message is ready, or on its way to the new group
	hasUnacked   bool
	hasDelayed   bool
	hasClients   bool // the carrier is not the only consumer
	keyed        bool // the queue is ordered by key
	expelIsDue   bool // the clients' consumers have had expelTime to leave
	passWasEmpty bool // a pass has just found no delayed message to carry
}

// next chooses a carrier's next step. The order of the cases keeps the order of the messages.
func next(p phase, f facts) step {
	switch {
	case p == awaitingConsumers && f.hasClients && f.expelIsDue:
		return expelConsumers
	case p == awaitingConsumers && f.hasClients:
		return wait
	case f.hasReady:
		return wait // The carrier's consumer gets these messages. Requeued ones can come in any phase.
	case f.keyed && f.hasUnacked:
		return wait // The new group would give the keys of these messages to other consumers.
	case p == awaitingConsumers || p == carryingReady:
		return announceReady
	case f.hasDelayed && !f.passWasEmpty:
		return readDelayed
	case p == carryingDelayed:
		return announceDelayed
	case f.hasUnacked || f.hasDelayed || f.hasClients:
		return wait
	}
	return dropQueue
}

// advance counts the queue in its former group once, and takes all steps that this count allows. It reports
// whether the former group has dropped the queue. A step that fails leaves the phase as it is, so a later
// call repeats it. REQUIRES: no pass over the delayed messages is under way.
func (c *carrier) advance(ctx context.Context) (finished bool, err error) {
	left, err := c.from.Here.Count(ctx, c.queue.ID)
	if errors.Is(err, queue.ErrNoQueue) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	f := facts{
		hasReady:   left.Ready > 0 || !c.isIdle(), // Deliveries may have arrived during the count.
		hasUnacked: left.Unacked > 0,
		hasDelayed: left.Delayed > 0,
		hasClients: left.Consumers > 1,
		keyed:      c.keyed,
		expelIsDue: time.Since(c.since) > expelTime,
	}
	for err == nil {
		switch next(c.phase, f) {
		case wait:
			return false, nil
		case expelConsumers:
			return false, c.expelConsumers(ctx) // Their unacked messages may come back, so count again.
		case announceReady:
			err = c.announceReady(ctx, f.hasDelayed, left.Unacked)
		case readDelayed:
			err = c.startDelayed(ctx, left.Number)
			if c.delayed.isUnderWay() {
				return false, err // The method run carries the other pages.
			}
			f.passWasEmpty = true
		case announceDelayed:
			err = c.announceAll(ctx)
		case dropQueue:
			if c.mayGetLatePublishes() {
				return false, nil
			}
			return c.drop(ctx)
		}
	}
	return false, err
}

// expelConsumers ends the phase awaitingConsumers, so that one slow connection can't stop the queue.
func (c *carrier) expelConsumers(ctx context.Context) error {
	if err := c.from.Here.DetachClients(ctx, c.queue.ID); err != nil {
		return err
	}
	c.phase = carryingReady
	return nil
}

// announceReady lets the new group deliver. If no delayed message is left, it announces that too.
func (c *carrier) announceReady(ctx context.Context, hasDelayed bool, unacked uint64) error {
	announce := c.announceAll
	if hasDelayed {
		announce = c.announceOnlyReady
	}
	if err := announce(ctx); err != nil {
		return err
	}
	c.config.Logger.Info("a queue has moved",
		"queue", c.queue.Name, "vhost", c.queue.Vhost, "from", c.queue.Former, "to", c.queue.Group, "unacked", unacked)
	return nil
}

// announceOnlyReady begins the phase carryingDelayed.
func (c *carrier) announceOnlyReady(ctx context.Context) error {
	if err := c.apply(ctx, c.to, queue.AppendArrived(c.takeOps(), c.queue.ID)); err != nil {
		return err
	}
	c.phase = carryingDelayed
	return nil
}

// announceAll tells the new group to wait for nothing more, and begins the phase draining.
func (c *carrier) announceAll(ctx context.Context) error {
	ops := queue.AppendArrived(c.takeOps(), c.queue.ID)
	ops = queue.AppendDelayedArrived(ops, c.queue.ID)
	if err := c.apply(ctx, c.to, ops); err != nil {
		return err
	}
	c.phase = draining
	return nil
}

// mayGetLatePublishes reports whether a publish that was routed before the switch can still reach the
// former group. That group would have no queue for it after the drop.
func (c *carrier) mayGetLatePublishes() bool {
	return time.Since(c.switched) < c.config.Keep || !c.config.CheckFlushed(c.seen)
}
