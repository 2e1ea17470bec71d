package base

import (
	"context"
	"sync/atomic"
)

// Signal tells any number of goroutines that a state has changed, so that they need not poll it. Unlike
// sync.Cond, it works with a context and in a select. The zero value is ready for use by any goroutine.
type Signal struct {
	next atomic.Pointer[chan struct{}] // nil while nobody waits
}

// Next returns a channel that the next Notify closes. Call it before you read the state, or you may miss a change.
func (s *Signal) Next() <-chan struct{} {
	for {
		if next := s.next.Load(); next != nil {
			return *next
		}
		s.next.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

// Notify wakes all waiters, and never blocks. Call it after the change, or under the lock that guards the state.
// While nobody waits, it costs one atomic load.
func (s *Signal) Notify() {
	if s.next.Load() == nil {
		return
	}
	if next := s.next.Swap(nil); next != nil {
		close(*next)
	}
}

// Await checks a condition now and after each change, until it holds. The argument next is a Signal's method Next.
// If ctx ends first, Await returns its cause.
func Await(ctx context.Context, next func() <-chan struct{}, holds func() bool) error {
	for {
		changed := next()
		if holds() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
