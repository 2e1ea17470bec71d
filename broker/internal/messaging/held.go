package messaging

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const (
	// defaultMaxHeld is the default for Config.MaxHeld.
	defaultMaxHeld = 256 << 20
	// largeContent is the size from which memory must be reserved before a content is read. A content
	// is a message's header and body.
	largeContent = 64 << 10
	// Contents of at least hugeContent bytes keep their reservation until they are committed. A group's window, its
	// limit on the bytes in flight, is not enough: each connection may send one submission even if the window is full.
	// Without the reservation, many huge submissions could fill the memory before an alarm fires.
	hugeContent = 512 << 10
	// Unfinished contents of up to smallContent bytes aren't counted: each channel keeps a buffer of
	// that size anyway.
	smallContent = 1 << 10
	// quietTime is how long a client may send nothing in the middle of a large message while other
	// clients wait for the memory that the message holds.
	quietTime = 10 * time.Second
	// A client counts as sending only if, within quietTime, it sends at least leastProgress bytes and
	// at least 1/progressParts of the announced size of its large messages. Heartbeats or a trickle of
	// bytes are not enough to keep a reservation.
	leastProgress = 4 << 10
	progressParts = 128
)

// errUnread ends a connection whose client doesn't read, when the broker needs the memory that the
// unread output occupies.
var errUnread = errors.New("client does not read confirms and returns, and their memory is needed")

// heldMemory has the budgets of all clients, and the state of the checks that close connections when a budget is
// exceeded. It is safe for concurrent use.
//
// The budget Unfinished counts client data that can't be submitted until the client sends more: partly
// received contents and open transactions. No group's window counts this memory yet. An alarm can't
// free the memory, because an alarm stops the clients from sending the rest.
//
// A large content is read only after its announced size is reserved in the budget Incoming. Its bytes also count in
// Unfinished as they arrive. If Unfinished is exceeded, closeHolders closes connections. It spares those that hold
// only reserved bytes.
type heldMemory struct {
	budget.Table
	bodies          bodyMemory
	isOutputWatched atomic.Bool // a call of closeNonReaders is scheduled or runs
	closing         struct {
		sync.Mutex
		checked time.Time // when closeQuietHolders last ran
	}
}

// mayReadAhead reports whether a client may keep more in memory than its next few messages.
func (h *heldMemory) mayReadAhead() bool { return h.ReadAhead.Used() <= h.ReadAhead.Limit }

// addHuge counts the given number of bytes in h.Incoming, if that number is at least hugeContent. It never waits, even
// if the budget is used up.
func (h *heldMemory) addHuge(size int) {
	if size >= hugeContent {
		h.Incoming.Add(int64(size))
	}
}

// removeHuge undoes addHuge. REQUIRES: no outbox's lock is held.
func (h *heldMemory) removeHuge(size int) {
	if size >= hugeContent {
		h.Incoming.Free(int64(size))
	}
}

// holder is a connection that closeHolders may close.
type holder struct {
	conn  *Connection
	bytes int64 // the connection's held memory, not counting reserved bytes
	quiet bool  // nothing has arrived for quietTime in the middle of a message
}

// closeHolders closes connections until held memory is within its limit. It first closes the
// connections that stopped in the middle of a message, then those that hold the most memory. Reserved
// bytes don't count in this ranking. If they did, a well-behaved publisher of one large message
// would be closed before many connections that each hold a little memory.
func (s *Service) closeHolders() {
	s.held.closing.Lock()
	defer s.held.closing.Unlock()
	var holders []holder
	totalHeld, now := int64(0), time.Since(processStart)
	for _, c := range s.connections.list() {
		if c.State() != Running {
			continue
		}
		bytes, unreserved := c.holding.held()
		totalHeld += bytes
		if unreserved > 0 {
			quiet := c.holding.isQuiet(now) && !c.isHeldUp()
			holders = append(holders, holder{conn: c, bytes: unreserved, quiet: quiet})
		}
	}
	if totalHeld <= s.held.Unfinished.Limit {
		return
	}
	base.Sort(holders, func(a, b holder) int {
		switch {
		case a.quiet == b.quiet:
			return cmp.Compare(b.bytes, a.bytes)
		case a.quiet:
			return -1
		}
		return 1
	})
	for _, h := range holders {
		if totalHeld <= s.held.Unfinished.Limit {
			return
		}
		totalHeld -= h.bytes
		if h.conn.outbox.Unread() > outbox.MaxControlBytes/2 {
			h.conn.Abort(errUnread) // The client wouldn't read the reason either.
			continue
		}
		h.conn.Fail(amqp.ResourceError(
			"unfinished messages and transactions of this connection take %d bytes; the limit for all connections is %d",
			h.bytes, s.held.Unfinished.Limit))
	}
}

// closeQuietHolders closes connections whose clients have sent almost nothing of a large message for quietTime, but
// only if memory is short. Connections that wait for something inside this broker call this method periodically.
func (s *Service) closeQuietHolders() {
	// Incoming is the budget for large contents, and Input is the budget for the buffers of large frames.
	incomingIsFull, inputIsFull := !s.held.Incoming.HasRoom(), !s.held.Input.HasRoom()
	if !incomingIsFull && !inputIsFull {
		return
	}
	s.held.closing.Lock()
	defer s.held.closing.Unlock()
	now := time.Now()
	if now.Sub(s.held.closing.checked) < watchInterval/2 {
		return // Another stalled connection has just checked.
	}
	s.held.closing.checked = now
	for _, c := range s.connections.list() {
		hasSlowContent := incomingIsFull && c.holding.trickledFor(now, c.isHeldUp()) >= quietTime
		hasSlowFrame := inputIsFull && c.frameTrickledFor(now) >= quietTime
		if hasSlowContent || hasSlowFrame {
			c.Fail(amqp.ResourceError(
				"client sent almost nothing of a large message for %v while other connections wait for memory", quietTime))
		}
	}
}

// isHeldUp reports whether the broker keeps the client from sending. It does so during a stall, in which the socket
// is not read. It also does so while an alarm blocks the client, even if the reader goes on: see ReadDuringAlarms.
func (c *Connection) isHeldUp() bool { return c.stalls.now() || c.BlockState() == Blocked }
