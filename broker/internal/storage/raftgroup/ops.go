package raftgroup

import "sync"

// MaxPooledOps is the capacity in bytes of the largest buffer that the pool takes back. This limit
// prevents the buffer of a rare large message from staying in the pool.
const MaxPooledOps = 1 << 20

var opsPool = sync.Pool{New: func() any { return new([]byte) }}

// TakeOps returns an empty buffer for a submission's ops. Safe from any goroutine.
func TakeOps() []byte { return (*opsPool.Get().(*[]byte))[:0] }

// GiveOps puts a buffer that is no longer in use back into the pool. Safe from any goroutine.
func GiveOps(b []byte) {
	if cap(b) == 0 || cap(b) > MaxPooledOps {
		return
	}
	opsPool.Put(&b)
}
