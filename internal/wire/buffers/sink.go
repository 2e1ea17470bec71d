package buffers

import "io"

// Sink writes to a connection, and holds a Slot (the right to use a processor) while it works. A Sink
// is not safe for concurrent use.
type Sink struct {
	to   io.Writer
	slot Slot
	raw  rawSink
}

// NewSink returns a Sink that writes to w. The caller must hold the slot when it calls Write. The Sink
// may write to a *net.TCPConn or *net.UnixConn through its file descriptor. Deadlines and Close
// work as usual.
func NewSink(w io.Writer, slot Slot) *Sink {
	s := &Sink{to: w, slot: slot}
	s.raw.open(w)
	return s
}

// Write writes all of b or returns an error. It releases the slot while the write blocks. It also
// yields the slot afterwards, so that a busy connection can't monopolize the slot. It never waits for the
// slot before it begins to write, because b could become stale meanwhile.
func (s *Sink) Write(b []byte) (n int, err error) {
	if s.raw.usable() {
		n, err = s.raw.write(b, s.slot)
		s.slot.End()
	} else {
		s.slot.End()
		n, err = s.to.Write(b)
	}
	s.slot.Begin()
	return n, err
}
