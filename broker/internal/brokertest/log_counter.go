package brokertest

import (
	"io"
	"log/slog"
	"sync/atomic"
)

// LogCounter counts the lines of a broker's log that have one message.
type LogCounter struct{ atomic.Int64 }

// Of returns a logger that counts the given message, and writes nothing.
func (c *LogCounter) Of(message string) *slog.Logger {
	count := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey && a.Value.String() == message {
			c.Add(1)
		}
		return a
	}
	return slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: count}))
}
