package capture

import (
	"maps"
	"math"
	"slices"
	"sync"
)

// hold is the set of log entries that are kept for a capture, a snapshot of the group's messages for a backup. They are
// kept even after their messages are consumed, so the capture is consistent. A message is "live" while it is in a
// queue. The hold keeps only entries that had a live message when the capture began, or that were applied before
// Capture.Complete. Entries are released as the capture's reader advances.
type hold struct {
	mu sync.Mutex
	// owner is the open capture, or nil if there is none.
	owner    *Capture
	from, to uint64 // the range of held entries
	// postponed lists the held entries that have no live message any more. They are released when the reader has
	// passed them. They are grouped into chunks of HoldChunk consecutive indexes, and the key is the chunk's number,
	// index / HoldChunk.
	postponed map[uint64][]uint64
}

// HoldChunk is how many indexes are released together.
const HoldChunk = 1024

// begin holds all entries for a capture. It returns false if another capture is open.
func (h *hold) begin(owner *Capture) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.owner != nil {
		return false
	}
	h.owner, h.from, h.to, h.postponed = owner, 0, math.MaxUint64, make(map[uint64][]uint64)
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

// releasable filters indexes in place, and returns the ones that may be released now. It records the others for
// later release.
func (h *hold) releasable(indexes []uint64) []uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.owner == nil {
		return indexes
	}
	return slices.DeleteFunc(indexes, h.postponeLocked)
}

// postpone is called for an entry that no longer has a live message. If a capture holds the entry,
// postpone records it for later release and returns true.
func (h *hold) postpone(index uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.owner != nil && h.postponeLocked(index)
}

// postponeLocked is like postpone, but does not lock. REQUIRES: mu is held, and a capture is open.
func (h *hold) postponeLocked(index uint64) bool {
	if index < h.from || index > h.to {
		return false
	}
	h.postponed[index/HoldChunk] = append(h.postponed[index/HoldChunk], index)
	return true
}

// advance stops holding the entries below the given index, in whole chunks, and returns the entries
// to release.
func (h *hold) advance(owner *Capture, from uint64) (released []uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	from -= from % HoldChunk // Round down to the start of a chunk.
	if h.owner != owner || from <= h.from {
		return nil
	}
	// Both branches release the chunks below "end". Walk the range of chunks or the map, whichever is shorter.
	first, end := h.from/HoldChunk, from/HoldChunk
	if end-first < uint64(len(h.postponed)) {
		for n := first; n < end; n++ {
			released = append(released, h.postponed[n]...)
			delete(h.postponed, n)
		}
	} else {
		maps.DeleteFunc(h.postponed, func(n uint64, some []uint64) bool {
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
	for _, some := range h.postponed {
		released = append(released, some...)
	}
	h.owner, h.postponed = nil, nil
	return released
}
