package messaging

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// maxControlBytes bounds the pending output for a client that publishes but does not read its
	// confirms and returned messages. Beyond this limit the broker stops reading from the client.
	maxControlBytes = 4 << 20
	// endBytes is how much the end of a consumer (delivery.isEnd) counts toward maxControlBytes. Ends are
	// queued among the deliveries, but a consumer's credit does not limit their number. They therefore
	// have to be limited by maxControlBytes.
	endBytes = 256
	// idleControl and idleDeliveries bound the buffer capacity that an idle connection keeps.
	idleControl    = 512
	idleDeliveries = 8
)

// outgoing is one batch that the writer takes from the outbox. It holds deliveries, which the
// writer encodes, and all other output (control bytes), which the protocol has already encoded.
type outgoing struct {
	control    []byte
	deliveries []delivery
	segments   []segment // the order in which control bytes and deliveries are written
	ends       int       // number of consumers' ends in deliveries, plus the calls of SendInTurn, weighted by their sizes
	// The writer holds back some deliveries (see stale.go). recheckStale is set when a group's leader
	// has reported who owns those deliveries.
	recheckStale bool
	// tally holds the writer's counts for this batch.
	tally tally
}

// segment is a run of control bytes, a run of deliveries (a count), or an argument of SendInTurn.
// Invariant: exactly one field is set.
type segment struct {
	control, deliveries int
	inTurn              Encode
}

// Len and At implement gateway.UpcomingBodies. They have pointer receivers, so the conversion to
// that interface allocates nothing.
func (out *outgoing) Len() int { return len(out.deliveries) }

// At returns the location of the i-th delivery's body, or false if it is not in the log.
func (out *outgoing) At(i int) (entry.GroupID, entry.Ref, bool) {
	d := &out.deliveries[i]
	if d.isEnd || d.to.stream != nil {
		return 0, entry.Ref{}, false
	}
	return d.to.channelQueue.buffer.id, d.ref, true
}

// uncredited returns the size of the control bytes and consumers' ends. Unlike deliveries,
// they are not bounded by a consumer's credit.
func (out *outgoing) uncredited() int { return len(out.control) + out.ends*endBytes }

// reset empties the batch and keeps its memory.
func (out *outgoing) reset() {
	clear(out.deliveries)
	clear(out.segments)
	out.control, out.deliveries, out.segments = out.control[:0], out.deliveries[:0], out.segments[:0]
	out.ends, out.recheckStale = 0, false
}

// spareDeliveries holds the empty buffers, of type *[]delivery, that idle connections have given up.
// A busy connection is idle between its batches, and would otherwise grow a new buffer for each.
var spareDeliveries sync.Pool

// trim frees memory that an idle connection need not keep.
func (out *outgoing) trim() {
	if cap(out.control) > idleControl {
		out.control = nil
	}
	if cap(out.deliveries) > idleDeliveries {
		spareDeliveries.Put(new(out.deliveries))
		out.deliveries = nil
	}
	if cap(out.tally.entries) > 1 {
		out.tally.entries = nil
	}
	if cap(out.segments) > idleDeliveries {
		out.segments = nil
	}
}

// outbox is the ordered queue of a connection's output, which the writer drains. The outbox's mutex
// also guards the conditions that block the reader (backpressure.go), because the same events wake
// the reader and the writer: a group confirms a submission, or the writer finishes a write.
//
// Control bytes and consumers' ends are bounded in bytes: the broker stops reading from the client
// that causes them. Deliveries are bounded in number, by consumer.maxUnwritten.
type outbox struct {
	mu struct {
		sync.Mutex
		next      outgoing
		unwritten int    // bytes that the writer has taken and not written; see outgoing.uncredited
		takes     uint64 // number of batches that outbox.take has returned; mu.writing is set while the latest batch is being written
		writing   bool
		confirms  []*Channel // the channels that have confirms to send

		submissions gateway.Window // the connection's submissions in flight to all groups
		// deadLetters counts the rejected messages that are not dead-lettered yet. They have a
		// window of their own because dead-lettering may take long.
		deadLetters gateway.Window

		blocked       string // why publishers are blocked, "" when they are not
		publishing    bool   // the client has published, so it can be blocked
		sentBlocked   bool   // the client was told that it is blocked
		ignoresAlarms bool   // see Connection.ReadDuringAlarms

		failed       bool // a submission has failed: see AwaitStored
		refused      bool // a publish without a confirm was refused: see TakeRefused
		recheckStale bool
		client       clientState
		closing      bool // the reader must not wait: the connection has failed, or the client has left and none of its publishes remain
		ending       bool // the writer ends when all is written
		dead         bool // nothing can be written any more
		rests        bool // the writer has no goroutine. Invariant: nothing waits, and neither ending nor dead is set
	}
	// restart starts the writer's goroutine again. It is nil until the connection starts.
	restart func()
	started time.Time
	ready   sync.Cond // there is something to write, or mu.ending or mu.dead is set
	room    sync.Cond // the reader should recheck whether it has to wait
	// checkRead asks the reader to call awaitReadable before it handles more input.
	checkRead atomic.Bool
	// follow asks the reader to call followQueues: see relocation.go.
	follow atomic.Bool
}

func (o *outbox) init() {
	o.ready.L = &o.mu
	o.room.L = &o.mu
}

// signal tells the writer that it has work. REQUIRES: mu held.
func (o *outbox) signal() {
	if o.mu.rests {
		o.mu.rests = false
		o.restart()
	}
	o.ready.Signal()
}

// mayRest reports whether the idle writer should give up its goroutine, which takes about 5 KiB. A new goroutine
// has to grow its stack, so a writer with more than one batch per second keeps its own. REQUIRES: mu held.
func (o *outbox) mayRest() bool {
	const firstBatches = 8 // the answers to a client's first requests
	return o.restart != nil && o.mu.takes <= firstBatches+uint64(time.Since(o.started)/time.Second)
}

// Send queues output for the client. Safe from any goroutine.
func (c *Connection) Send(encode Encode) {
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	c.outbox.put(encode)
}

// SendHeartbeat queues a heartbeat unless something else is about to be written. Safe from any goroutine.
func (c *Connection) SendHeartbeat() {
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	if len(c.outbox.mu.next.segments) == 0 {
		c.outbox.put(c.peer.AppendHeartbeat)
	}
}

// put queues control bytes, unless mu.dead or mu.ending is set. REQUIRES: mu held.
func (o *outbox) put(encode Encode) {
	if o.mu.dead || o.mu.ending {
		return
	}
	before := len(o.mu.next.control)
	o.mu.next.control = encode(o.mu.next.control)
	n := len(o.mu.next.control) - before
	if n == 0 {
		return
	}
	if last := len(o.mu.next.segments) - 1; last >= 0 && o.mu.next.segments[last].control > 0 {
		o.mu.next.segments[last].control += n
	} else {
		o.mu.next.segments = append(o.mu.next.segments, segment{control: n})
	}
	o.checkUncredited()
	o.signal()
}

// checkUncredited asks the reader to check for back-pressure once half of maxControlBytes is
// pending. REQUIRES: mu held.
func (o *outbox) checkUncredited() {
	if o.mu.next.uncredited() > maxControlBytes/2 {
		o.checkRead.Store(true)
	}
}

// putDelivery queues a delivery. REQUIRES: mu held.
func (o *outbox) putDelivery(d delivery) {
	if o.mu.dead || o.mu.ending {
		return
	}
	if o.mu.next.deliveries == nil {
		if spare, ok := spareDeliveries.Get().(*[]delivery); ok {
			o.mu.next.deliveries = *spare
		}
	}
	o.mu.next.deliveries = append(o.mu.next.deliveries, d)
	if d.isEnd {
		o.mu.next.ends++
		o.checkUncredited()
	}
	if last := len(o.mu.next.segments) - 1; last >= 0 && o.mu.next.segments[last].deliveries > 0 {
		o.mu.next.segments[last].deliveries++
	} else {
		o.mu.next.segments = append(o.mu.next.segments, segment{deliveries: 1})
	}
	o.signal()
}

// take waits for something to write and returns it. It returns false when the writer's goroutine must end.
// last is the previous batch: it has been written, and its memory is reused.
//
// Confirms are put behind everything that was queued before, so that a returned message
// precedes the confirm of its publish.
func (o *outbox) take(last outgoing) (outgoing, bool) {
	last.reset()
	o.mu.Lock()
	defer o.mu.Unlock()
	last.tally.flushLocked()
	o.mu.unwritten, o.mu.writing = 0, false
	o.room.Broadcast()
	for len(o.mu.next.segments) == 0 && len(o.mu.confirms) == 0 && !o.mu.dead && !o.mu.recheckStale {
		if o.mu.ending {
			return outgoing{}, false
		}
		last.trim()
		o.mu.next.trim()
		if o.mayRest() {
			o.mu.rests = true
			return outgoing{}, false
		}
		o.ready.Wait()
	}
	if o.mu.dead {
		return outgoing{}, false
	}
	for _, ch := range o.mu.confirms {
		ch.confirms.listed = false
		before := len(o.mu.next.control)
		o.mu.next.control = ch.confirms.tags.Append(o.mu.next.control, ch.sink)
		if n := len(o.mu.next.control) - before; n > 0 {
			o.mu.next.segments = append(o.mu.next.segments, segment{control: n})
		}
	}
	clear(o.mu.confirms)
	o.mu.confirms = o.mu.confirms[:0]
	taken := o.mu.next
	taken.recheckStale, o.mu.recheckStale = o.mu.recheckStale, false
	o.mu.next = last
	o.mu.unwritten, o.mu.writing = taken.uncredited(), true
	o.mu.takes++
	return taken, true
}

// wake makes the goroutines that wait for room check their conditions again.
func (o *outbox) wake() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.room.Broadcast()
}

// writtenTime is the timeout of awaitWritten. It is needed because a client may send a close and
// then stop reading.
const writtenTime = time.Second

// awaitWritten waits until the writer has written its current batch and reported it to the groups.
func (o *outbox) awaitWritten() {
	until := time.Now().Add(writtenTime)
	defer time.AfterFunc(writtenTime, o.wake).Stop()
	o.mu.Lock()
	defer o.mu.Unlock()
	for taken := o.mu.takes; o.mu.writing && o.mu.takes == taken && !o.mu.dead && time.Now().Before(until); {
		o.room.Wait()
	}
}

// awaitQueued waits until the writer has written or skipped all output that is queued now. It returns false
// if the outbox is killed first.
func (o *outbox) awaitQueued() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	last := o.mu.takes
	if len(o.mu.next.segments) > 0 {
		last++
	}
	for !o.mu.dead && (o.mu.takes < last || o.mu.takes == last && o.mu.writing) {
		o.room.Wait()
	}
	return !o.mu.dead
}

// recheckStale asks the writer to recheck the deliveries that it holds back.
func (o *outbox) recheckStale() {
	o.mu.Lock()
	o.mu.recheckStale = true
	o.signal()
	o.mu.Unlock()
}

// end lets the writer drain the outbox and then exit. Anything queued later is dropped.
func (o *outbox) end() {
	o.mu.Lock()
	o.mu.ending, o.mu.rests = true, false
	o.ready.Broadcast()
	o.room.Broadcast()
	o.mu.Unlock()
}

// kill makes the writer exit at once, and makes the reader stop waiting.
func (o *outbox) kill() {
	o.mu.Lock()
	o.mu.dead, o.mu.rests = true, false
	o.mu.next = outgoing{}
	o.ready.Broadcast()
	o.room.Broadcast()
	o.mu.Unlock()
}
