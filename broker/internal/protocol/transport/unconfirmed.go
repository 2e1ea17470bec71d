package transport

import (
	"sync"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Unconfirmed keeps what a protocol needs to answer each publish of a channel, until that publish has its
// confirm. The zero value is ready, and is safe for concurrent use.
type Unconfirmed[T any] struct {
	mu struct {
		sync.Mutex
		byTag     map[uint64]T
		low, last uint64 // all tags up to low are answered
	}
}

// Add keeps the value of the channel's next publish.
func (u *Unconfirmed[T]) Add(value T) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.last++
	base.Put(&u.mu.byTag, u.mu.last, value)
}

// Take removes the value with the given tag, and with multiple all earlier ones. It passes each to f.
func (u *Unconfirmed[T]) Take(tag uint64, multiple bool, f func(T)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	first := tag
	if multiple || tag == u.mu.low+1 {
		first, u.mu.low = u.mu.low+1, tag
	}
	for ; first <= tag; first++ {
		if value, due := u.mu.byTag[first]; due {
			delete(u.mu.byTag, first)
			f(value)
		}
	}
}

// Len returns how many publishes await their confirms.
func (u *Unconfirmed[T]) Len() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.mu.byTag)
}
