package buffers

// Slot is the right to use a processor. A server grants slots to a few of its connections at a time. A
// Reader or Sink holds its slot while working, and releases it while waiting for the peer. The method
// Begin takes the slot and may block. The method End releases the slot and never blocks. Calls of the
// two methods alternate.
type Slot interface {
	Begin()
	End()
}

// noSlot is a Reader's default Slot. It never blocks.
type noSlot struct{}

func (noSlot) Begin() {}
func (noSlot) End()   {}
