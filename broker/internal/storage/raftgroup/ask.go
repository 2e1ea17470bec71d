package raftgroup

import (
	"context"
	"fmt"
)

// Ask runs f on a loop's goroutine and returns what f returned.
//
// It returns ErrStopping if the loop ends or has ended, and context.Cause(ctx) if ctx ends.
func Ask[T any](ctx context.Context, l *Loop, f func() T) (T, error) { return ask(ctx, l, l.Call, f) }

// AskReadOnly is like Ask, for an f that only reads. It does not wake a quiescent (idle) loop.
func AskReadOnly[T any](ctx context.Context, l *Loop, f func() T) (T, error) {
	return ask(ctx, l, l.CallReadOnly, f)
}

func ask[T any](ctx context.Context, l *Loop, call func(func()) bool, f func() T) (T, error) {
	answer := make(chan T, 1)
	var none T
	if !call(func() { answer <- f() }) {
		return none, fmt.Errorf("%s: %w", l.config.Name, ErrStopping)
	}
	select {
	case v := <-answer:
		return v, nil
	case <-l.done:
		return none, fmt.Errorf("%s: %w", l.config.Name, ErrStopping)
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}
