package messaging

import (
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
)

// CPUSlot is the reader's permit to use a CPU (see package slots). The reader must hold it while it handles
// input, and must not hold it while it waits for input.
type CPUSlot struct{ of *readerSlot }

// Begin waits for the slot.
func (t CPUSlot) Begin() {
	t.of.slot.Begin()
	t.of.idle.Store(false)
}

// End gives the slot up. REQUIRES: Flush was called after the last publish, because End also marks the reader as
// idle: see readerSlot.idle.
func (t CPUSlot) End() {
	t.of.beginIdle()
	t.of.slot.End()
}

// readerSlot is the state of a CPUSlot. The reader gives its slot up whenever it waits, so all its waits pass through
// here. The reader owns it, but any goroutine may call isIdle.
type readerSlot struct {
	stalls *stalls
	slot   slots.Slot
	// A queue's relocation waits until each reader has submitted the publishes that it routed to the old group. The
	// flag "idle" tells the relocation that this reader has no buffered publish. The reader clears the flag before
	// it routes the next one.
	idle    atomic.Bool
	flushed base.Signal // wakes a relocation that waits for this connection
}

// wait calls f, which blocks on something inside this broker. Meanwhile it gives the slot up, and a timer checks
// whether the client has hung up.
func (t *readerSlot) wait(f func()) { t.stalls.wait(&t.slot, f) }

// waitIdle is like wait, but a relocation need not wait for the reader meanwhile. REQUIRES: all publishes are submitted.
func (t *readerSlot) waitIdle(f func()) {
	t.wait(func() {
		t.beginIdle()
		f()
		t.idle.Store(false)
	})
}

func (t *readerSlot) beginIdle() {
	t.idle.Store(true)
	t.flushed.Notify()
}

func (t *readerSlot) isIdle() bool { return t.idle.Load() }

// releaseDuring is like waitIdle, for a channel or connection that closes. Unlike waitIdle, it starts no checks for the
// client's hangup. REQUIRES: all publishes are submitted.
func (t *readerSlot) releaseDuring(f func()) {
	wasIdle := t.isIdle()
	t.beginIdle()
	t.slot.ReleaseDuring(f)
	t.idle.Store(wasIdle)
}

// release gives the slot up for good. Unlike CPUSlot.End, it doesn't mark the reader as idle, so publishes may still
// be buffered.
func (t *readerSlot) release() { t.slot.End() }
