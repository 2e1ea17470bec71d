package links

import (
	"fmt"
	"log/slog"
	"runtime/debug"
)

// Guard runs a part of a link, logs its panic, and returns that panic as an error. Otherwise the link
// would move from broker to broker, and would stop each of them.
func Guard(logger *slog.Logger, run func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = panicError(value)
			logger.Error("a part of a link panicked", "stack", string(debug.Stack()))
		}
	}()
	return run()
}

// panicError names only the type of a panic's value, because the value may hold a secret.
func panicError(value any) error {
	return fmt.Errorf("internal error (%T): please report it with the broker's log", value)
}
