package messaging

import (
	"sync"
	"sync/atomic"
	"time"
)

// A writer reserves memory before it loads a large body, and copies the body to its buffer piece by
// piece. A write to the socket uses only that buffer. So if a write blocks while other writers wait
// for memory, the body can be freed, and the slow client then occupies only the buffer. When the
// write returns, the writer waits until it can reserve memory, and loads the body again.
//
// Writing straight from the body would save a copy, but a blocked write would pin the whole body.

const (
	// A writer must reserve memory before it loads a body of largeBody bytes or more.
	largeBody = 64 << 10
	// MaxPiece is the most bytes that Sink.AppendPiece may take at once. This keeps the writer's buffer small.
	MaxPiece = 128 << 10
	// bodyTime is how long a write may block before its body is freed for other writers. The time
	// doubles whenever a body is loaded again, up to maxBodyTime.
	bodyTime    = 50 * time.Millisecond
	maxBodyTime = time.Second
)

// bodyMemory counts the bytes of the large bodies that writers have loaded. It is safe for
// concurrent use.
type bodyMemory struct {
	sharedWindow
	awaited atomic.Int64 // number of writers that wait for room
	watched atomic.Bool  // whether a call of reclaim is scheduled
	// writes lists the writers that have a reservation and are writing to their sockets. While a
	// writer is listed, the embedded mutex guards writer.large and writer.bodies.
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

// appendLargeBody appends a large body to the buffer, and writes the buffer whenever it is full.
func (w *writer) appendLargeBody(d *delivery, body []byte) error {
	size := len(body)
	w.large.bytes, w.large.timeout = body, bodyTime
	for from, n := 0, 0; from < size; from += n {
		if size-from >= writeBytes { // A short remainder is written together with the previous piece.
			if err := w.flushFull(); err != nil {
				return err
			}
		}
		if w.large.bytes == nil {
			if err := w.reloadBody(d); err != nil {
				return err // The client has part of the message, so the connection can't continue.
			}
		}
		w.buffer, n = d.to.channel.sink.AppendPiece(w.buffer, w.large.bytes[from:])
	}
	w.large.bytes = nil
	return nil
}

// reloadBody reloads a body that was freed during a write.
func (w *writer) reloadBody(d *delivery) error {
	beat := w.client.heartbeat / 2
	if w.client.wholeBodies {
		beat = 0
	}
	if err := w.reserveBody(int(d.ref.Size), beat); err != nil {
		return err
	}
	content, err := w.content(d)
	w.large.bytes, w.large.timeout = content.Body, min(2*w.large.timeout, maxBodyTime)
	return err
}

// reserveBody waits until there is room to load a large body, and counts the body in bodyMemory. No
// other goroutine writes to the socket, so reserveBody must send the heartbeats while it waits: one
// for each beat, unless that is 0.
func (w *writer) reserveBody(size int, beat time.Duration) error {
	memory := &w.service.held.bodies
	count := func() {
		if more := size - w.large.reserved; more > 0 {
			w.large.reserved = size
			memory.bytes.Add(int64(more))
		}
	}
	if w.large.reserved > 0 || memory.hasRoom() {
		count()
		return nil
	}
	memory.awaited.Add(1)
	defer memory.awaited.Add(-1)
	memory.watch()
	place := &waiter{out: w.outbox}
	for {
		counted := false
		w.stalls.wait(&w.slot, func() { counted = w.outbox.awaitRoom(place, &memory.sharedWindow, beat, count) })
		if counted {
			return nil
		}
		w.buffer = w.peer.AppendHeartbeat(w.buffer)
		if err := w.flush(); err != nil {
			memory.leave(place)
			return err
		}
	}
}

// freeBody frees the writer's large body and the memory reserved for the body, if there is any.
func (w *writer) freeBody() {
	if w.large.reserved == 0 {
		return
	}
	memory := &w.service.held.bodies
	w.bodies.Release()
	memory.bytes.Add(-int64(w.large.reserved))
	w.large.reserved, w.large.bytes = 0, nil
	memory.wakeNext()
}

// writeBuffer writes the buffer to the socket. The writer's large body may be freed meanwhile.
func (w *writer) writeBuffer() error {
	if w.large.reserved > 0 {
		memory := &w.service.held.bodies
		memory.beginWrite(w)
		defer memory.endWrite(w)
	}
	return w.peer.Write(w.buffer, &w.slot)
}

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

// reclaim frees the bodies of the writers that are blocked past their deadlines.
func (m *bodyMemory) reclaim() {
	m.watched.Store(false)
	if m.awaited.Load() == 0 {
		return
	}
	defer m.watch()
	if m.hasRoom() {
		m.wakeNext() // Wake another writer: the last one woken may be blocked in sending a heartbeat.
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
