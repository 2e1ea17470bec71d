// Package base has small helpers that several packages need and the standard library lacks. If only
// one package uses a helper, the helper belongs in that package.
package base

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

// Countdown calls a function after Done has been called n times. It is safe for concurrent use.
type Countdown struct {
	left atomic.Int64
	then func()
}

func NewCountdown(n int, done func()) *Countdown {
	c := &Countdown{then: done}
	c.left.Store(int64(n))
	return c
}

func (c *Countdown) Done() {
	if c.left.Add(-1) == 0 {
		c.then()
	}
}

// InKeyOrder iterates over a map in key order. Loops with side effects need a fixed order to keep
// simulations reproducible.
func InKeyOrder[K cmp.Ordered, V any](of map[K]V) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, id := range slices.Sorted(maps.Keys(of)) {
			if !yield(id, of[id]) {
				return
			}
		}
	}
}

// Put sets a key of a map, and makes the map if it is nil. So an unused map takes no memory.
func Put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = make(map[K]V)
	}
	(*m)[key] = value
}

// IsClosed reports whether c is closed. REQUIRES: nothing is ever sent on c.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// RandomID returns a random number other than 0.
func RandomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // Never fails (crypto/rand since Go 1.24).
	return binary.LittleEndian.Uint64(b[:]) | 1
}

// Sleep waits for the duration d. If ctx ends first, Sleep returns the context's cause.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
