package base

import (
	"context"
	"sync"
)

// Signal tells any number of goroutines that a state has changed, so that they need not poll it. Unlike
// sync.Cond, it works with a context and in a select. The zero value is ready for use by any goroutine.
type Signal struct {
	mu   sync.Mutex
	next chan struct{} // nil while nobody waits
}

// Next returns a channel that the next Notify closes. Call it before you read the state, or you may miss a change.
func (s *Signal) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = make(chan struct{})
	}
	return s.next
}

// Notify wakes all waiters, and never blocks. Call it after the change, or under the lock that guards the state.
func (s *Signal) Notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next != nil {
		close(s.next)
		s.next = nil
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
