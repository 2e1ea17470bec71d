package outbox

import (
	"sync"
	"time"
)

// Outbox owns the ordered queue of a connection's output. D is the type of a delivery, and B that of a large body. The outbox
// looks into neither. Call Init first. The other methods are safe from any goroutine.
//
// Control bytes are output that the protocol has encoded already. The queue is a list of segments. Each segment is a
// run of control bytes, a run of deliveries, a large body, or a function that the writer calls.
type Outbox[D, B any] struct {
	Monitor // holds the lock, and the condition variable "room" on which all goroutines but the writer wait

	started time.Time  // of the connection
	spare   *sync.Pool // see Init

	// The lock guards these fields.
	next     Batch[D, B] // the output that the writer has not taken
	confirms []*Confirms // the channels that have confirms to send

	writer writerState
	reader readerState
}

// Init prepares the outbox of a connection that has started at the given time. All outboxes of one type should share
// the pool "spare". To save memory, an outbox gives up its large slice of deliveries whenever it is idle. But even a
// busy connection is idle between its batches. The slice therefore goes into the pool, so that the next batch need not
// grow a new one.
func (o *Outbox[D, B]) Init(started time.Time, spare *sync.Pool) {
	o.started = started
	o.spare = spare
	o.room.L = &o.Mutex
	o.writer.ready.L = &o.Mutex
}

// Send queues control bytes.
func (o *Outbox[D, B]) Send(encode func([]byte) []byte) {
	o.Lock()
	defer o.Unlock()
	o.Put(encode)
}

// SendIf calls the condition, and queues control bytes if it holds. No other output can come between the two steps.
// The condition must not call the outbox. SendIf returns the condition's result.
func (o *Outbox[D, B]) SendIf(condition func() bool, encode func([]byte) []byte) (holds bool) {
	o.Lock()
	defer o.Unlock()
	holds = condition()
	if holds {
		o.Put(encode)
	}
	return holds
}

// SendAfter queues control bytes, and then calls f under the same lock. So the client can't see the bytes before f has
// returned. f must not call the outbox.
func (o *Outbox[D, B]) SendAfter(encode func([]byte) []byte, f func()) {
	o.Lock()
	defer o.Unlock()
	o.Put(encode)
	f()
}

// SendIfIdle queues control bytes, such as a heartbeat, unless something else is about to be written.
func (o *Outbox[D, B]) SendIfIdle(encode func([]byte) []byte) {
	o.Lock()
	defer o.Unlock()
	if len(o.next.Segments) == 0 {
		o.Put(encode)
	}
}

// SendClose is like SendIf, for the connection's close. The condition isFirst reports whether no close was sent
// before. In either case the connection then counts as closing, so its reader doesn't pause for back-pressure.
func (o *Outbox[D, B]) SendClose(isFirst func() bool, encode func([]byte) []byte) (sent bool) {
	o.Lock()
	defer o.Unlock()
	sent = isFirst()
	if sent {
		o.Put(encode)
	}
	o.closing = true
	o.closingSignal.Notify()
	o.room.Broadcast()
	return sent
}

// IsClosed reports whether SendClose was called, or the client has left and none of its publishes remain to be read.
// REQUIRES: the lock is held.
func (o *Outbox[D, B]) IsClosed() bool { return o.closing }

// SendInOrder is like Send, but encode runs later: the writer calls it after it has handled the earlier output. The
// size gives the bytes that encode keeps in memory until then.
func (o *Outbox[D, B]) SendInOrder(size int, encode func([]byte) []byte) {
	o.Lock()
	defer o.Unlock()
	o.putSegment(Segment[B]{InOrder: encode}, size)
}

// SendBody queues a large body, unless the connection is closed. The size gives the bytes that are sent before the
// body. Only they count toward MaxControlBytes.
func (o *Outbox[D, B]) SendBody(size int, body *B) {
	o.Lock()
	defer o.Unlock()
	if !o.closing {
		o.putSegment(Segment[B]{Body: body}, size)
	}
}

// putSegment queues a segment that keeps so many bytes in memory. REQUIRES: the lock is held.
func (o *Outbox[D, B]) putSegment(s Segment[B], size int) {
	if o.dead || o.ending {
		return
	}
	o.next.Segments = append(o.next.Segments, s)
	// The segment's memory must count toward MaxControlBytes, at which the reader pauses.
	o.next.otherUnits += 1 + size/endBytes
	o.checkUncredited()
	o.signal()
}

// Put queues control bytes, unless the outbox accepts no more output (after Kill or End). REQUIRES: the lock is
// held.
func (o *Outbox[D, B]) Put(encode func([]byte) []byte) {
	if o.dead || o.ending {
		return
	}
	before := len(o.next.Control)
	o.next.Control = encode(o.next.Control)
	n := len(o.next.Control) - before
	if n == 0 {
		return
	}
	if last := len(o.next.Segments) - 1; last >= 0 && o.next.Segments[last].Control > 0 {
		o.next.Segments[last].Control += n
	} else {
		o.next.Segments = append(o.next.Segments, Segment[B]{Control: n})
	}
	o.checkUncredited()
	o.signal()
}

// PutDelivery queues a delivery. REQUIRES: the lock is held.
func (o *Outbox[D, B]) PutDelivery(d D) {
	if o.dead || o.ending {
		return
	}
	if o.next.Deliveries == nil {
		if spare, ok := o.spare.Get().(*[]D); ok {
			o.next.Deliveries = *spare
		}
	}
	o.next.Deliveries = append(o.next.Deliveries, d)
	if last := len(o.next.Segments) - 1; last >= 0 && o.next.Segments[last].Deliveries > 0 {
		o.next.Segments[last].Deliveries++
	} else {
		o.next.Segments = append(o.next.Segments, Segment[B]{Deliveries: 1})
	}
	o.signal()
}

// PutEnd is like PutDelivery, for the notice that a consumer has ended, such as the answer to its cancel. A consumer's
// credit limits its deliveries, but not the number of such notices. So each notice counts as endBytes toward
// MaxControlBytes. REQUIRES: the lock is held.
func (o *Outbox[D, B]) PutEnd(d D) {
	if o.dead || o.ending {
		return
	}
	o.next.otherUnits++
	o.checkUncredited()
	o.PutDelivery(d)
}
