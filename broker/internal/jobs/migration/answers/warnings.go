package answers

import (
	"log/slog"
	"sync"
	"time"
)

// warningPause is the least time between two warnings of a relay. A failure may repeat for each message.
const warningPause = 30 * time.Second

// warnings logs a relay's failures.
type warnings struct {
	logger *slog.Logger
	mu     struct {
		sync.Mutex
		last    time.Time
		skipped int
	}
}

func (w *warnings) add(err error) {
	if skipped, isDue := w.count(); isDue {
		w.logger.Warn("the migration can't pass all subscriptions and answers", "error", err, "earlier_errors", skipped)
	}
}

func (w *warnings) count() (skipped int, isDue bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.mu.last) < warningPause {
		w.mu.skipped++
		return 0, false
	}
	skipped, w.mu.last, w.mu.skipped = w.mu.skipped, time.Now(), 0
	return skipped, true
}
