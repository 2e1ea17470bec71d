package messaging

import "sync/atomic"

// clientHasLeft tells the reader to release the client's resources.
func (o *outbox) clientHasLeft() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.client == clientThere {
		o.mu.client = clientLeft
		o.closing.Notify()
		o.setOver()
		o.checkRead.Store(true)
		o.room.Broadcast()
	}
}

func (o *outbox) hasLeft() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.client != clientThere
}

// released records that the reader has released the client's resources, as requested
// by clientHasLeft. mayWait says whether the reader may block again.
func (o *outbox) released(mayWait bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.client = clientReleased
	o.mu.closing = o.mu.closing || !mayWait
}

// beginEnd records that the reader has stopped.
func (o *outbox) beginEnd() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.setOver()
}

// setOver may be called twice. REQUIRES: mu held.
func (o *outbox) setOver() {
	if !o.mu.isOver {
		o.mu.isOver = true
		o.countEnd(1)
	}
}

// countEnd does nothing for a connection that still serves its client. REQUIRES: mu held.
func (o *outbox) countEnd(n int64) {
	if o.mu.isOver && o.mu.ends != nil {
		o.mu.ends.Add(n)
	}
}

// countEndIn implements Connection.CountEndIn.
func (o *outbox) countEndIn(ends *atomic.Int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.countEnd(-1)
	o.mu.ends = ends
	o.countEnd(1)
}
