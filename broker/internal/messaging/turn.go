package messaging

import (
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/host/slots"
)

// Turn is the reader's turn to use a CPU (see package slots). The reader must hold it while it handles
// input, and must not hold it while it waits for input.
type Turn struct{ of *readerTurn }

// Begin waits for the turn.
func (t Turn) Begin() {
	t.of.slot.Begin()
	t.of.idle.Store(false)
}

// End gives the turn up. REQUIRES: Flush was called after the last publish, because a relocation does
// not wait for a reader that has no turn.
func (t Turn) End() {
	t.of.idle.Store(true)
	t.of.slot.End()
}

// readerTurn is the state of a Turn. The reader gives its turn up whenever it waits, so all its waits pass through
// here. The reader owns it, but any goroutine may call isIdle.
type readerTurn struct {
	stalls *stalls
	slot   slots.Slot
	// idle is set while no publish is buffered. The next publish is routed only after this flag is cleared.
	idle atomic.Bool
}

// wait calls f, which blocks on something inside this broker: see stalls.wait.
func (t *readerTurn) wait(f func()) { t.stalls.wait(&t.slot, f) }

// waitIdle is like wait, but a relocation need not wait for the reader meanwhile. REQUIRES: all publishes are submitted.
func (t *readerTurn) waitIdle(f func()) {
	t.wait(func() {
		t.idle.Store(true)
		f()
		t.idle.Store(false)
	})
}

func (t *readerTurn) isIdle() bool { return t.idle.Load() }

// releaseDuring is like wait, for a channel or connection that closes. It does not count as a stall.
func (t *readerTurn) releaseDuring(f func()) { t.slot.ReleaseDuring(f) }

// release gives the turn up for good. Unlike Turn.End, it allows for publishes that are not submitted yet.
func (t *readerTurn) release() { t.slot.End() }
