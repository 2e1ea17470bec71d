// Package progress carries a line about a running measurement to the command that shows it. The line travels in a
// context. If the context has none, the functions do nothing.
package progress

import (
	"context"
	"strings"
	"sync"
)

// Line describes the current task and its step. It is safe for concurrent use.
type Line struct {
	mu struct {
		sync.Mutex
		task string
		step func() string // may be nil
	}
}

type key struct{}

// With returns a context that carries a new line.
func With(ctx context.Context) (context.Context, *Line) {
	l := &Line{}
	return context.WithValue(ctx, key{}, l), l
}

// Task names the part of a command that begins now.
func Task(ctx context.Context, task string) {
	if l, has := ctx.Value(key{}).(*Line); has {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.mu.task = task
	}
}

// Step sets the function that describes the current step, until end is called. Calls of describe never overlap.
func Step(ctx context.Context, describe func() string) (end func()) {
	l, has := ctx.Value(key{}).(*Line)
	if !has {
		return func() {}
	}
	l.setStep(describe)
	return func() { l.setStep(nil) }
}

func (l *Line) setStep(describe func() string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.step = describe
}

// After returns the given text, followed by the task and the step.
func (l *Line) After(text string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	parts := []string{text}
	if l.mu.task != "" {
		parts = append(parts, l.mu.task)
	}
	if l.mu.step != nil {
		parts = append(parts, l.mu.step())
	}
	return strings.Join(parts, ": ")
}
