package messaging

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The large bodies that writers have loaded share one budget, bodyMemory. A client that doesn't read must not keep
// its body in that budget while other writers wait. So a writer sends a large body in these steps:
//
//  1. It reserves memory, and waits if the budget has no room (prepareBody, reserveBody).
//  2. It loads the body (load).
//  3. It copies the body to its buffer piece by piece, and writes the buffer whenever it is full (appendLargeBody).
//  4. It frees the body, at the latest after its batch (freeBody).
//
// A write to the socket uses only the buffer, so the body can be taken away during step 3. Writing straight from the
// body would save a copy, but a blocked write would pin the whole body. For example, the client of writer A stops
// reading, and writer B finds no room:
//
//   - B waits, and has a timer run reclaim every 50 ms (bodyTime).
//   - Once A's write has blocked for 50 ms, reclaim frees A's body, and wakes B. A then occupies only its buffer.
//   - When A's write returns, A finds w.large.bytes nil. It reserves memory again, and loads the body (reloadBody).
//     Its writes may then block for 100 ms, and for twice as long after each further load, up to maxBodyTime.
//
// A consumer of AMQP 1.0 "pulls": its client asks for messages. That protocol has flow control of its own
// (Puller.HasRoomForPiece), which may stop a body in the middle. The writer then frees the body, goes on with other
// output, and loads the body again when the client allows more.
//
// While the broker has much unread output, writers send smaller bodies in pieces too (output_memory.go). Those
// bodies need no reservation.

const (
	// A writer must reserve memory before it loads a body of largeBody bytes or more.
	largeBody = streams.LargeMessage
	// bodyTime is how long a write may block before its body is freed for other writers. The time
	// doubles whenever a body is loaded again, up to maxBodyTime.
	bodyTime    = 50 * time.Millisecond
	maxBodyTime = time.Second
)

// bodyMemory counts the bytes of the large bodies that writers have loaded. It is safe for
// concurrent use.
type bodyMemory struct {
	*budget.Budget
	awaited atomic.Int64 // number of writers that wait for room
	watched atomic.Bool  // whether a call of reclaim is scheduled
	// writes lists the writers that have a reservation and are writing to their sockets. After a writer's deadline,
	// reclaim may free its body from another goroutine. So while a writer is listed, the embedded mutex guards
	// writer.large and writer.bodies.
	writes struct {
		sync.Mutex
		deadlines map[*writer]time.Time
	}
}

// loadedBody is one writer's share of bodyMemory.
type loadedBody struct {
	reserved int           // bytes counted in bodyMemory
	bytes    []byte        // the body being written; nil once it is freed
	timeout  time.Duration // how long one write may block: see bodyTime
}

// unfinished is a large delivery whose beginning the sink has appended. It holds the progress of appendLargeBody,
// and waits in writer.unfinished while flow control stops the body.
type unfinished struct {
	delivery   *delivery
	tag        uint64
	from, size int  // how much of the body is appended, and its size
	isBare     bool // it comes from Connection.SendBody: it needs no framing, and its delivery is already counted
}

var (
	errChanged = errors.New("a message has another size after it was loaded again")
	errNoRoom  = errors.New("the connection has ended while a large message waited for memory")
)

// isEncoded reports whether the protocol must encode the whole message in advance. Only a body can be sent in pieces.
// So if the message's AMQP 1.0 sections are large, writer.load puts the encoded message in the body's place. Only a
// consumer that pulls gets those sections.
func (d *delivery) isEncoded(content *entry.Content) bool {
	return len(content.Sections) >= largeBody && d.to.channel.pull != nil
}

// load reads a delivery's content. If the message has large sections, the protocol encodes the whole message, and
// the result takes the body's place, so that it is sent in pieces. load also returns the body as it is stored.
func (w *writer) load(d *delivery) (content entry.Content, stored []byte, err error) {
	content, err = w.content(d)
	content.Properties = queueargs.WithoutProducer(content.Properties)
	stored = content.Body
	if err != nil || !d.isEncoded(&content) {
		return content, stored, err
	}
	w.growBody(2 * int(d.ref.Size)) // The stored message and its encoding are in memory together.
	content.Body = d.to.channel.pull.Encode(Delivery{
		Redelivered: d.redelivered, Exchange: content.Exchange, RoutingKey: content.RoutingKey,
		Sections: content.Sections, Properties: d.withCounts(content.Properties), Body: content.Body, of: d,
	})
	return content, stored, nil
}

// appendLargeBody appends the rest of a large body to the buffer, and writes the buffer whenever it is full. It
// loads the body whenever w.large lacks it, which may be the case after any write.
//
// A nil result doesn't mean that the body is complete: a client that pulls may have no room for the next piece.
func (w *writer) appendLargeBody(u unfinished) error {
	defer func() { w.large.bytes = nil }()
	channel := u.delivery.to.channel
	w.large.timeout = bodyTime
	for u.from < u.size {
		if channel.pull != nil && !channel.pull.HasRoomForPiece() {
			w.postpone(u)
			return nil
		}
		// Write a full buffer before the next piece. A short remainder isn't worth a write of its own, so it joins the
		// previous piece.
		if u.size-u.from >= w.width.write/16 {
			if err := w.flushFull(); err != nil {
				return err
			}
		}
		if w.large.bytes == nil {
			if err := w.reloadBody(&u); err != nil {
				return err // The client has part of the message, so the connection can't continue.
			}
		}
		u.from += w.appendPiece(&u, w.large.bytes[u.from:])
	}
	if !u.isBare {
		// The next flush counts the delivery as written. Its range in the buffer is empty, because a partly written
		// delivery can't be taken out again.
		w.encoded = append(w.encoded, encoded{u.delivery, u.tag, len(w.buffer), len(w.buffer)})
	}
	return nil
}

// appendPiece appends the next piece of a body, and returns how many bytes it took.
func (w *writer) appendPiece(u *unfinished, rest []byte) (n int) {
	if u.isBare {
		n = min(len(rest), w.width.write)
		w.buffer = append(w.buffer, rest[:n]...)
	} else {
		w.buffer, n = u.delivery.to.channel.sink.AppendPiece(w.buffer, rest, w.width.piece)
	}
	return n
}

// postpone keeps the rest of a body for writeUnfinished.
func (w *writer) postpone(u unfinished) {
	u.delivery = new(*u.delivery) // Copy the delivery, because the batch's memory is reused.
	w.unfinished = append(w.unfinished, u)
	u.delivery.to.noteHeldBack()
}

// writeUnfinished continues the unfinished deliveries. The groups requeue those of closed channels.
func (w *writer) writeUnfinished() error {
	all := w.unfinished
	w.unfinished = nil
	for _, u := range all {
		if !u.delivery.to.channel.IsOpen() || !w.life.isRunning() {
			continue
		}
		if err := w.appendLargeBody(u); err != nil {
			return err
		}
	}
	return nil
}

// reloadBody loads a body that was freed.
func (w *writer) reloadBody(u *unfinished) error {
	beat := w.client.heartbeat / 2
	if w.client.wholeBodies { // The protocol allows no heartbeat within a body.
		beat = 0
	}
	if err := w.reserveBody(int(u.delivery.ref.Size), beat); err != nil {
		return err
	}
	content, _, err := w.load(u.delivery)
	if err == nil && len(content.Body) != u.size {
		err = errChanged
	}
	w.large.bytes, w.large.timeout = content.Body, min(2*w.large.timeout, maxBodyTime)
	return err
}

// growBody raises the writer's reservation to the given size, without waiting.
func (w *writer) growBody(size int) {
	if more := size - w.large.reserved; more > 0 {
		w.large.reserved = size
		w.service.held.bodies.Add(int64(more))
	}
}

// reserveBody waits until there is room to load a large body, and counts the body in bodyMemory. No other goroutine
// writes to the socket, so reserveBody must send the heartbeats while it waits: the argument "beat" is their
// interval, or 0 for none. It may free the previous body.
//
// It returns errNoRoom if the connection ends first. The writer must then give up the body: hundreds of clients can
// leave at once, and their bodies would fill the memory if each writer loaded its own beyond the budget.
func (w *writer) reserveBody(size int, beat time.Duration) error {
	if size < largeBody {
		return nil
	}
	memory := &w.service.held.bodies
	if size <= w.large.reserved || memory.HasRoom() {
		w.growBody(size)
		return nil
	}
	w.freeBody() // Two writers could otherwise wait for each other's memory.
	w.bodies.Release()
	memory.awaited.Add(1)
	defer memory.awaited.Add(-1)
	memory.watch()
	return w.awaitRoom(memory.Budget, beat, func() { w.growBody(size) })
}

// awaitRoom waits until a budget has room, and then calls "take". Meanwhile it sends heartbeats at the interval "beat",
// unless that is 0. It returns errNoRoom if the connection ends first.
func (w *writer) awaitRoom(memory *budget.Budget, beat time.Duration, take func()) (err error) {
	onWaitOver := func(hasRoom bool) {
		if hasRoom {
			take()
		} else {
			err = errNoRoom
		}
	}
	place := &budget.Waiter{Wake: w.outbox.Wake}
	for {
		isOver := false
		w.holding.writerWaits.Store(true)
		w.stalls.wait(&w.slot, func() { isOver = w.outbox.AwaitRoom(place, memory, beat, onWaitOver) })
		w.holding.writerWaits.Store(false)
		if isOver {
			return err
		}
		// A heartbeat is due. Send it, and wait again at the same place in the line.
		w.buffer = w.peer.AppendHeartbeat(w.buffer)
		if err := w.flush(); err != nil {
			memory.Leave(place)
			return err
		}
	}
}

// prepareBody flushes, and reserves the memory for a delivery that has not begun.
func (w *writer) prepareBody(d *delivery) (goesOn bool, err error) {
	if err := w.flush(); err != nil { // Flush first: the reservation may take long.
		return false, err
	}
	return w.afterWait(w.reserveBody(int(d.ref.Size), w.client.heartbeat/2))
}

// afterWait takes the result of a wait for memory, and reports whether a delivery may begin. If the connection has
// stopped running, the delivery is skipped without an error. An error would make the writer drop its remaining output,
// including the close that tells the client the reason.
func (w *writer) afterWait(err error) (goesOn bool, _ error) {
	switch {
	case err == nil:
		return w.life.isRunning(), nil
	case err == errNoRoom && !w.life.isRunning():
		return false, nil
	}
	return false, err
}

// freeBody frees the writer's large body and the memory reserved for the body, if there is any.
func (w *writer) freeBody() {
	if w.large.reserved == 0 {
		return
	}
	memory := &w.service.held.bodies
	w.bodies.Release()
	memory.Add(-int64(w.large.reserved))
	w.large.reserved, w.large.bytes = 0, nil
	memory.WakeNext()
}

// beginWrite lets reclaim free the writer's body, if endWrite does not follow within w.large.timeout.
func (m *bodyMemory) beginWrite(w *writer) {
	m.writes.Lock()
	defer m.writes.Unlock()
	m.writes.deadlines[w] = time.Now().Add(w.large.timeout)
}

func (m *bodyMemory) endWrite(w *writer) {
	m.writes.Lock()
	defer m.writes.Unlock()
	delete(m.writes.deadlines, w)
}

// watch schedules reclaim to run every bodyTime while a writer waits for room.
func (m *bodyMemory) watch() {
	if m.watched.CompareAndSwap(false, true) {
		time.AfterFunc(bodyTime, m.reclaim)
	}
}

// reclaim frees the bodies of the writers that are blocked past their deadlines. It runs on a timer's goroutine, and
// frees nothing unless a writer waits and the budget has no room.
func (m *bodyMemory) reclaim() {
	m.watched.Store(false)
	if m.awaited.Load() == 0 {
		return
	}
	defer m.watch()
	if m.HasRoom() {
		m.WakeNext() // Wake another writer: the last one woken may be blocked in sending a heartbeat.
		return
	}
	m.writes.Lock()
	defer m.writes.Unlock()
	now := time.Now()
	for w, deadline := range m.writes.deadlines {
		if !now.Before(deadline) {
			w.freeBody()
			delete(m.writes.deadlines, w)
		}
	}
}
