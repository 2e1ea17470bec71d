package bench

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// window bounds a publisher's unconfirmed messages and remembers when each
// was sent. One goroutine sends, another confirms.
type window struct {
	sentAt []atomic.Int64 // send times, indexed by tag modulo len(sentAt); 0 once confirmed

	mu struct {
		sync.Mutex
		published, confirmed uint64 // Invariant: published-confirmed <= len(sentAt)
		oldest               uint64 // all tags below this one are confirmed
		waiting              bool
	}
	wake chan struct{} // capacity 1
}

func newWindow(size int) *window {
	// Allocate twice the size: with out-of-order confirms, the oldest tag may stay unconfirmed while
	// newer tags are published and confirmed. If even twice the size is not enough, window.full makes
	// the publisher wait, so no slot is overwritten.
	w := &window{sentAt: make([]atomic.Int64, 2*size), wake: make(chan struct{}, 1)}
	w.mu.oldest = 1
	return w
}

// full reports whether the next message must wait. If so, w.wake is signalled once there is room.
func (w *window) full() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	size := uint64(len(w.sentAt))
	w.mu.waiting = w.mu.published-w.mu.confirmed >= size/2 || w.mu.published+1-w.mu.oldest >= size
	return w.mu.waiting
}

// add notes a message sent at the given time and returns its tag.
// REQUIRES: !full()
func (w *window) add(at int64) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.published++
	w.sentAt[w.mu.published%uint64(len(w.sentAt))].Store(at)
	return w.mu.published
}

// confirm settles the tag. If multiple is set, it also settles all earlier tags. It passes the tag and the send
// time of every newly settled message to the callback.
func (w *window) confirm(tag uint64, multiple bool, each func(tag uint64, sentAt int64)) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if tag == 0 || tag > w.mu.published {
		return fmt.Errorf("bench: got a confirm for unknown tag %d; %d messages were published", tag, w.mu.published)
	}
	size := uint64(len(w.sentAt))
	first := tag
	if multiple {
		first = w.mu.oldest
	}
	for t := max(first, w.mu.oldest); t <= tag; t++ {
		if at := w.sentAt[t%size].Swap(0); at != 0 {
			w.mu.confirmed++
			each(t, at)
		}
	}
	for w.mu.oldest <= w.mu.published && w.sentAt[w.mu.oldest%size].Load() == 0 {
		w.mu.oldest++
	}
	// The publisher is woken only when an eighth of the window is free. Waking it for every confirm
	// would cost more than the publishing itself.
	room := max(1, size/16)
	if w.mu.waiting && w.mu.published-w.mu.confirmed <= size/2-room {
		w.mu.waiting = false
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
	return nil
}

func (w *window) counts() (published, confirmed uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.published, w.mu.confirmed
}
