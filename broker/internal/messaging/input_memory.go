package messaging

import (
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/internal/wire/buffers"
)

// A reader keeps its buffer while it waits for the rest of a frame, for a group, or for an alarm's end. Thousands of waiting
// readers could fill the memory. So all buffers above the smallest size share a budget:
//
//   - Once half of it is used, readers stop reading ahead.
//   - Once all of it is used, a frame that needs a large buffer waits.
//
// Each large buffer counts with the largest possible size from the start. Otherwise a reader might wait for more
// memory while it holds some, and two readers could wait for each other.

// inputBuffer is a connection's part of that budget, which is heldMemory.Input.
type inputBuffer struct {
	isLarge      bool        // owned by the reader
	isIncomplete atomic.Bool // the reader waits for the rest of a frame that needs a large buffer
	receives     progress    // when the client last sent enough bytes; guarded by heldMemory.closing
}

// InputBudget returns the budget for the buffer of the connection's reader. The reader must hold its permit to use a
// CPU (CPUSlot) when it calls Await, which gives that permit up while it waits.
func (c *Connection) InputBudget() buffers.Budget { return inputBudget{c} }

// inputBudget implements buffers.Budget. Await waits until the reader may have a large buffer, and counts that
// buffer. Count records whether the reader has one.
type inputBudget struct{ c *Connection }

func (b inputBudget) MayReadAhead() bool {
	input := &b.c.service.held.Input
	return input.Used() <= input.Limit/2
}

func (b inputBudget) Await() {
	c, input := b.c, &b.c.service.held.Input
	// A reader in the middle of a large message must not wait. Other readers may be waiting for that message's
	// memory while they keep their buffers, so none could go on.
	hasReservation := c.holding.contents.Load() > 0
	if c.holding.input.isLarge || input.HasRoom() || hasReservation {
		b.Count(true)
		return
	}
	// The wait ends without room if the connection is ending. The buffer is then counted all the same. Exceeding the
	// budget does little harm in that case, because a client that has left sends no more than its socket holds.
	count := func(bool) { b.Count(true) }
	c.cpu.wait(func() { c.outbox.AwaitRoom(&budget.Waiter{Wake: c.outbox.Wake}, input, 0, count) })
}

func (b inputBudget) Count(isLarge bool) {
	own, input := &b.c.holding.input, &b.c.service.held.Input
	if own.isLarge == isLarge {
		return
	}
	own.isLarge = isLarge
	if isLarge {
		input.Add(buffers.LargestBuffer)
	} else {
		input.Free(buffers.LargestBuffer)
	}
}

func (b inputBudget) SetIncomplete(is bool) { b.c.holding.input.isIncomplete.Store(is) }

// frameTrickledFor returns for how long the client has sent almost nothing of a frame that occupies a large buffer.
// REQUIRES: heldMemory.closing is held.
func (c *Connection) frameTrickledFor(now time.Time) time.Duration {
	own := &c.holding.input
	received, _ := c.peer.Traffic()
	return own.receives.sinceGrowth(received, leastProgress, now, own.isIncomplete.Load())
}
