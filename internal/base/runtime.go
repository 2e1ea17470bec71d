package base

import (
	"context"
	"log/slog"
)

// Runtime holds the facilities that all parts of a broker share.
type Runtime struct {
	// Context ends when the broker stops.
	Context context.Context
	// Spawn runs a function on a new goroutine. The broker waits for that goroutine when it stops. Once
	// the broker is stopping, Spawn runs nothing and returns false.
	Spawn func(func()) bool
	// ReadFailed is called when a read from the log fails.
	ReadFailed func(error)
	Logger     *slog.Logger
}
