package amqp

// Slot is the right to use a processor. A server grants it to a few of its connections at a time. A
// Reader or Sink holds it while working, and releases it while waiting for the peer. Begin and End
// are called alternately. Begin may block; End doesn't.
type Slot interface {
	Begin()
	End()
}

// noSlot is a Reader's default Slot. It never blocks.
type noSlot struct{}

func (noSlot) Begin() {}
func (noSlot) End()   {}
