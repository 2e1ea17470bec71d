package amqpserver

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

const (
	// defaultMaxHeld is Config.MaxHeld where none is given.
	defaultMaxHeld = 256 << 20
	// largeContent is the size from which a content begins to arrive only if there is room.
	largeContent = 64 << 10
	// hugeContent is the size from which a content keeps that room until it is committed. Each
	// connection may have one submission beyond a group's window, and many huge ones would fill
	// the memory faster than an alarm notices.
	hugeContent = 4 << 20
	// smallContent is the size up to which an unfinished content isn't counted: each channel
	// keeps as much for its next one.
	smallContent = 1 << 10
	// quietTime is how long a client may send nothing in the middle of a large message while
	// others wait for its memory.
	quietTime = 10 * time.Second
	// It sends something if that is leastProgress bytes, and one of progressParts of all large
	// messages that it has announced: heartbeats and a byte now and then keep no memory.
	leastProgress = 4 << 10
	progressParts = 128
	// bodyTime is how long a client may take nothing of a large message while others wait for
	// its memory. Then it waits behind them for the rest, and has twice the time for it, up to
	// maxBodyTime: each time the message is read again.
	bodyTime    = 50 * time.Millisecond
	maxBodyTime = time.Second
	// deafTime is the same where a write can't be interrupted, with TLS and on Windows: the
	// connection is closed.
	deafTime = 30 * time.Second
)

var (
	// errDeaf ends a connection after deafTime.
	errDeaf = errors.New("client takes nothing of a large message, and others wait for its memory")
	// errUnread ends a connection whose client doesn't read, if its memory is needed.
	errUnread = errors.New("client does not read confirms and returns, and their memory is needed")
)

// heldMemory counts what clients have sent that waits here for more to come from them:
// contents that have not wholly arrived, and open transactions. No group's window has it
// yet. An alarm can't free it either, since it keeps the clients from going on.
//
// Large contents begin to arrive only while there is room for them, by their announced
// sizes, and have half of the memory. That room is theirs: if all of the memory is taken
// nevertheless, those are closed who hold something else (see closeHolders). Safe from any
// goroutine.
type heldMemory struct {
	most     int64 // Config.MaxHeld
	bytes    atomic.Int64
	contents sharedWindow
	// bodies are large ones that are being written to clients. They have as much memory again.
	bodies  sharedWindow
	awaited atomic.Int64 // connections that wait for room in bodies
	watched atomic.Bool  // interruptBodies is about to be called
	closing struct {
		sync.Mutex
		looked time.Time // when closeQuietHolders did last
	}
}

// addHuge counts size bytes among the contents, if they are huge.
func (h *heldMemory) addHuge(size int) {
	if size >= hugeContent {
		h.contents.bytes.Add(int64(size))
	}
}

// removeHuge undoes addHuge. REQUIRES: no outbox's mutex is held.
func (h *heldMemory) removeHuge(size int) {
	if size >= hugeContent {
		h.contents.bytes.Add(int64(-size))
		h.contents.wakeNext()
	}
}

// holding is a connection's part of heldMemory.
type holding struct {
	bytes    atomic.Int64
	partial  atomic.Int64  // those of bytes that are contents
	moved    atomic.Int64  // when goesOn was called, since processStart
	contents atomic.Int64  // announced sizes of large ones that are arriving
	reserved atomic.Int64  // the same of those for which there was room
	body     atomic.Int64  // size of the one that is being written
	arrived  atomic.Uint64 // bytes of large contents

	// Guarded by heldMemory.closing.
	receives, takes progress
}

// processStart is where holding.moved counts from: a wall clock may be set.
var processStart = time.Now()

// goesOn is called when something of a content has come, or could not.
func (h *holding) goesOn() { h.moved.Store(int64(time.Since(processStart))) }

// progress tells since when a count has hardly changed.
type progress struct {
	count uint64
	since time.Time
}

// standsFor returns for how long the count has not risen by least. It begins anew unless counts.
func (p *progress) standsFor(count, least uint64, now time.Time, counts bool) time.Duration {
	if !counts || count >= p.count+least || p.since.IsZero() {
		p.count, p.since = count, now
	}
	return now.Sub(p.since)
}

// hold counts n bytes more that the connection holds, or fewer if n is negative. Safe from
// any goroutine.
func (c *connection) hold(n int) {
	c.holding.bytes.Add(int64(n))
	if held := &c.server.held; held.bytes.Add(int64(n)) > held.most && n > 0 {
		c.server.closeHolders()
	}
}

// holder is a connection that may have to go.
type holder struct {
	conn  *connection
	bytes int64 // without those for which there was room
	quiet bool  // nothing has come for quietTime in the middle of a message
}

// closeHolders closes connections until the rest have room: first those that have stopped in
// the middle of a message, then those that hold most. What a large message takes for which
// there was room when it began doesn't count: among many that hold a little each, an honest
// publisher would hold most.
func (s *Server) closeHolders() {
	s.held.closing.Lock()
	defer s.held.closing.Unlock()
	var holders []holder
	all, now := int64(0), time.Since(processStart)
	for _, c := range s.connections.list() {
		if c.state.Load() != connRunning {
			continue
		}
		h := &c.holding
		bytes := h.bytes.Load()
		all += bytes
		if bytes -= h.reserved.Load(); bytes > 0 {
			quiet := h.partial.Load() > 0 && now-time.Duration(h.moved.Load()) >= quietTime && !c.stalls.now()
			holders = append(holders, holder{c, bytes, quiet})
		}
	}
	if all <= s.held.most {
		return
	}
	slices.SortFunc(holders, func(a, b holder) int {
		switch {
		case a.quiet == b.quiet:
			return cmp.Compare(b.bytes, a.bytes)
		case a.quiet:
			return -1
		}
		return 1
	})
	for _, h := range holders {
		if all <= s.held.most {
			return
		}
		all -= h.bytes
		if h.conn.outbox.unread() > maxControlBytes/2 {
			h.conn.abort(errUnread) // It wouldn't read connection.close either.
			continue
		}
		h.conn.fail(amqp.ResourceError("unfinished messages and transactions of this connection take %d bytes, those of all connections may take %d", h.bytes, s.held.most))
	}
}

// awaitContents waits until a large content may begin to arrive, and counts it. A connection
// on which another one is arriving doesn't wait: the two may come in turns. It returns whether
// there was room.
func (c *connection) awaitContents(size int) (reserved bool) {
	contents := &c.server.held.contents
	count := func() {
		c.holding.contents.Add(int64(size))
		contents.bytes.Add(int64(size))
	}
	if reserved = contents.hasRoom(); reserved || c.holding.contents.Load() > 0 {
		count()
	} else {
		c.wait(&c.slot, func() { c.outbox.awaitRoom(&waiter{out: &c.outbox}, contents, 0, count) })
		reserved = true
	}
	if reserved {
		c.holding.reserved.Add(int64(size))
	}
	return reserved
}

// freeContents is called when a large content no longer arrives. reserved is what
// awaitContents has returned.
func (c *connection) freeContents(size int, reserved bool) {
	contents := &c.server.held.contents
	if reserved {
		c.holding.reserved.Add(int64(-size))
	}
	c.holding.contents.Add(int64(-size))
	contents.bytes.Add(int64(-size))
	contents.wakeNext()
}

// awaitBodies waits until a large body may be read to be written to the client, and counts it.
// Nobody else writes to the socket, so the client gets its heartbeats from here meanwhile.
func (w *writer) awaitBodies(size int) error {
	c, bodies := w.conn, &w.conn.server.held.bodies
	count := func() {
		if more := int64(size) - c.holding.body.Load(); more > 0 {
			c.holding.body.Add(more)
			bodies.bytes.Add(more)
		}
	}
	if c.holding.body.Load() > 0 || bodies.hasRoom() {
		count()
		return nil
	}
	c.server.held.awaited.Add(1)
	defer c.server.held.awaited.Add(-1)
	c.server.watchBodies()
	place := &waiter{out: &c.outbox}
	for {
		counted := false
		c.wait(&w.slot, func() { counted = c.outbox.awaitRoom(place, bodies, c.heartbeat.period, count) })
		if counted {
			return nil
		}
		w.buffer = amqp.AppendHeartbeat(w.buffer)
		if err := w.flush(); err != nil {
			bodies.leave(place)
			return err
		}
	}
}

// watchBodies has interruptBodies called every bodyTime while anybody waits for room.
func (s *Server) watchBodies() {
	if s.held.watched.CompareAndSwap(false, true) {
		time.AfterFunc(bodyTime, s.interruptBodies)
	}
}

// interruptBodies takes the memory of large bodies from those whose clients have taken nothing for
// too long. They wait behind the others for the rest.
func (s *Server) interruptBodies() {
	s.held.watched.Store(false)
	if s.held.awaited.Load() == 0 {
		return
	}
	defer s.watchBodies()
	if s.held.bodies.hasRoom() {
		return
	}
	s.held.closing.Lock()
	defer s.held.closing.Unlock()
	now := time.Now()
	for _, c := range s.connections.unsorted() {
		if c.holding.takes.standsFor(c.taken(), 1, now, c.holding.body.Load() > 0) >= c.interruption.patience() {
			c.interruption.interrupt(c)
		}
	}
}

// freeBodies is called when the writer keeps no body any more.
func (w *writer) freeBodies() {
	if w.conn.holding.body.Load() == 0 {
		return
	}
	if n := w.conn.holding.body.Swap(0); n > 0 {
		bodies := &w.conn.server.held.bodies
		bodies.bytes.Add(-n)
		bodies.wakeNext()
	}
}

// closeQuietHolders closes connections that have sent next to nothing for quietTime in the middle
// of a large message, or taken nothing of one for deafTime. Who waits for their memory calls
// it now and then.
func (s *Server) closeQuietHolders() {
	arriving, leaving := !s.held.contents.hasRoom(), !s.held.bodies.hasRoom()
	if !arriving && !leaving {
		return
	}
	s.held.closing.Lock()
	defer s.held.closing.Unlock()
	now := time.Now()
	if now.Sub(s.held.closing.looked) < watchInterval/2 {
		return // Another one that waits has just looked.
	}
	s.held.closing.looked = now
	for _, c := range s.connections.list() {
		h := &c.holding
		contents := h.contents.Load()
		least := max(leastProgress, uint64(contents)/progressParts)
		if h.receives.standsFor(h.arrived.Load(), least, now, arriving && contents > 0 && !c.stalls.now()) >= quietTime {
			c.fail(amqp.ResourceError("next to nothing of a message has come for %v, and others wait for its memory", quietTime))
		}
		if h.takes.standsFor(c.taken(), 1, now, leaving && h.body.Load() > 0) >= deafTime {
			c.abort(errDeaf)
		}
	}
}
