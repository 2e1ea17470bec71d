package link

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
)

// Guard runs a part of a link, logs its panic, and returns that panic as an error. Otherwise the link
// would move from broker to broker, and would stop each of them.
func Guard(logger *slog.Logger, run func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = PanicError(value)
			logger.Error("a part of a link panicked", "stack", string(debug.Stack()))
		}
	}()
	return run()
}

// PanicError names only the type of a panic's value, because the value may hold a secret.
func PanicError(value any) error {
	return fmt.Errorf("internal error (%T): please report it with the broker's log", value)
}

// Together runs two functions until one returns. It then cancels the other, waits for it, and returns
// the first result.
func (a *Attempt) Together(ctx context.Context, f, g func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan error, 2)
	for _, part := range []func(context.Context) error{f, g} {
		go func() { results <- Guard(a.Config.Logger, func() error { return part(ctx) }) }()
	}
	first := <-results
	cancel()
	<-results
	return first
}
