package queuegroup

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// ErrCapturing is returned while another capture of the same part of the group is open.
var ErrCapturing = errors.New("broker: another backup is under way")

// holds has a hold for each gateway.BacklogPart, because a backup keeps both parts open at once.
type holds struct{ leaving, rest hold }

func (h *holds) releasable(indexes []uint64) []uint64 {
	return h.rest.releasable(h.leaving.releasable(indexes))
}

func (h *holds) postpone(index uint64) bool {
	return h.leaving.postpone(index) || h.rest.postpone(index)
}

func (h *holds) isOpen() bool { return h.leaving.isOpen() || h.rest.isOpen() }

// hold is the set of log entries that are kept for a capture (see Capture), even after their
// messages are consumed. Keeping these entries makes the capture a consistent snapshot. A capture
// needs no more space than the entries that were live when it began, or came before Complete. Entries are released as the
// capture's reader advances.
type hold struct {
	mu sync.Mutex
	// owner is the open capture, or nil if there is none.
	owner    *Capture
	from, to uint64 // the range of held entries
	// The entries that wait to be released, keyed by index / holdChunk.
	released map[uint64][]uint64
}

// holdChunk is how many indexes are released together.
const holdChunk = 1024

func (h *hold) begin(owner *Capture) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.owner != nil {
		return false
	}
	h.owner, h.from, h.to, h.released = owner, 0, math.MaxUint64, make(map[uint64][]uint64)
	return true
}

func (h *hold) isOpen() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.owner != nil
}

// limit says that the capture needs no entry after the given index.
func (h *hold) limit(owner *Capture, to uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.owner == owner {
		h.to = to
	}
}

// releasable filters indexes in place, and returns the ones that may be released now.
func (h *hold) releasable(indexes []uint64) []uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.owner == nil {
		return indexes
	}
	return slices.DeleteFunc(indexes, h.postponed)
}

// postpone is called for an entry that no longer has a live message. If a capture holds the entry,
// postpone records it for later release and returns true.
func (h *hold) postpone(index uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.owner != nil && h.postponed(index)
}

// postponed is like postpone, but does not lock. REQUIRES: mu is held, and a capture is open.
func (h *hold) postponed(index uint64) bool {
	if index < h.from || index > h.to {
		return false
	}
	h.released[index/holdChunk] = append(h.released[index/holdChunk], index)
	return true
}

// advance stops holding the entries below the given index, in whole chunks, and returns the entries
// to release.
func (h *hold) advance(owner *Capture, from uint64) (released []uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if from -= from % holdChunk; h.owner != owner || from <= h.from {
		return nil
	}
	if first, end := h.from/holdChunk, from/holdChunk; end-first < uint64(len(h.released)) {
		for n := first; n < end; n++ {
			released = append(released, h.released[n]...)
			delete(h.released, n)
		}
	} else {
		maps.DeleteFunc(h.released, func(n uint64, some []uint64) bool {
			if n < end {
				released = append(released, some...)
			}
			return n < end
		})
	}
	h.from = from
	return released
}

// end ends the hold, and returns the entries to release.
func (h *hold) end(owner *Capture) (released []uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.owner != owner {
		return nil
	}
	for _, some := range h.released {
		released = append(released, some...)
	}
	h.owner, h.released = nil, nil
	return released
}

// Capture is a snapshot of a group's messages at one index, with their bodies. It also takes in the
// messages that arrive until Complete is called. It belongs to one goroutine, which must close it.
type Capture struct {
	*queue.Backlog
	group      *Group
	hold       *hold
	latecomers queue.Latecomers // The group's loop owns this field until Complete.
	buffer     []byte
	partBuffer []byte
}

// Capture returns a snapshot of the messages in those queues of a part that the callback selects.
// Safe from any goroutine.
//
// Errors: ErrCapturing, or an error of raftgroup.Ask.
func (g *Group) Capture(ctx context.Context, part gateway.BacklogPart, keep func(*queue.Settings) bool) (*Capture, error) {
	c := &Capture{group: g, hold: &g.holds.rest}
	if part.OnlyLeaving {
		c.hold = &g.holds.leaving
	}
	c.latecomers.Keep = func(id entry.QueueID, s *queue.Settings) bool { return part.Has(id) && (keep == nil || keep(s)) }
	var now int64
	state, err := raftgroup.Ask(ctx, g.loop, func() *queue.Snapshot {
		if ctx.Err() != nil || !c.hold.begin(c) {
			return nil
		}
		g.followers = append(g.followers, c)
		now = g.time()
		return g.state.Snapshot()
	})
	if err != nil {
		g.loop.Call(c.Close) // The hold may have begun despite the error.
		return nil, err
	}
	if state == nil {
		return nil, ErrCapturing
	}
	state.KeepQueues(part.Has)
	c.Backlog = state.Backlog(now, keep)
	return c, nil
}

// Read returns an entry's payload, which is valid until the next call. After the call, entries with
// lower indexes can no longer be read, except those from Backlog.Revisited on.
func (c *Capture) Read(index uint64) ([]byte, error) {
	c.release(c.hold.advance(c, min(index, c.Revisited())))
	if payload, ok := c.group.Bodies.Recent(index); ok {
		return payload, nil
	}
	payload, err := c.group.Bodies.Read(index, c.buffer)
	c.buffer = payload
	return payload, err
}

// ReadPart returns one message of an entry that the reader has passed. The result is valid until the
// next call of ReadPart.
func (c *Capture) ReadPart(ref entry.Ref) (part []byte, err error) {
	if payload, ok := c.group.Bodies.Recent(ref.Index); ok {
		return ref.In(payload)
	}
	part, c.partBuffer, err = c.group.Bodies.ReadPart(ref, c.partBuffer)
	return part, err
}

// Close releases the held entries. Idempotent.
func (c *Capture) Close() {
	c.group.loop.CallReadOnly(func() { c.group.unfollow(c) })
	c.release(c.hold.end(c))
}

func (c *Capture) release(indexes []uint64) {
	if indexes = c.group.holds.releasable(indexes); len(indexes) > 0 { // The other part may need the same entries.
		c.group.Bodies.Release(indexes)
	}
}
