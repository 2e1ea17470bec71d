package raftgroup

import "sync"

const (
	// MaxPooledOps is the capacity in bytes of the largest buffer that TakeOps returns. This limit prevents the buffer of
	// a rare large message from serving small ones.
	MaxPooledOps = 1 << 20
	// Larger buffers have a pool of their own, up to this capacity.
	maxPooledLarge = 8 << 20
	// largeSlack is the room that TakeOpsFor adds, so that a buffer also fits a message with a longer head.
	largeSlack = 4 << 10
)

var (
	opsPool   = sync.Pool{New: func() any { return new([]byte) }}
	largePool = sync.Pool{New: func() any { return new([]byte) }}
)

// TakeOps returns an empty buffer for a submission's ops. Safe from any goroutine.
func TakeOps() []byte { return (*opsPool.Get().(*[]byte))[:0] }

// TakeOpsFor is like TakeOps, but the buffer has room for the given size, and at most a quarter more than that and
// largeSlack.
func TakeOpsFor(size int) []byte {
	if size <= maxPooledLarge {
		if b := *poolOf(size + largeSlack).Get().(*[]byte); size <= cap(b) && cap(b) <= size+size/4+largeSlack {
			return b[:0]
		}
	}
	return make([]byte, 0, size+largeSlack)
}

// GiveOps puts a buffer that is no longer in use back into its pool. Safe from any goroutine.
func GiveOps(b []byte) {
	if cap(b) > 0 && cap(b) <= maxPooledLarge {
		poolOf(cap(b)).Put(&b)
	}
}

func poolOf(capacity int) *sync.Pool {
	if capacity > MaxPooledOps {
		return &largePool
	}
	return &opsPool
}
