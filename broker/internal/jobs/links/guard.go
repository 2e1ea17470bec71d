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

// guardMessage returns the message that admit makes of a delivery. After a panic it returns a message that
// the pump sets aside. Ending the attempt would return all prefetched messages to the source, each time.
func (a *Attempt) guardMessage(tag uint64, admit func() *message) (m *message) {
	if err := Guard(a.Config.Logger, func() error { m = admit(); return nil }); err != nil {
		return &message{tag: tag, unfit: err.Error()}
	}
	return m
}

// panicError names only the type of a panic's value, because the value may hold a secret.
func panicError(value any) error {
	return fmt.Errorf("internal error (%T): please report it with the broker's log", value)
}
