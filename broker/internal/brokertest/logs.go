package brokertest

import (
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
)

// keptLines is the number of a broker's last log lines that a failed test shows.
const keptLines = 50

// newLogger returns a logger for one broker. If the test fails, it shows the broker's last lines. They
// are often the only trace of a failure that doesn't repeat.
func newLogger(t testing.TB) *slog.Logger {
	if os.Getenv("MIRRORMQ_TEST_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	var last lastLines
	t.Cleanup(func() {
		last.mu.Lock()
		defer last.mu.Unlock()
		if t.Failed() && len(last.lines) > 0 {
			t.Logf("a broker's last log lines:\n%s", strings.Join(last.lines, ""))
		}
	})
	return slog.New(slog.NewTextHandler(&last, nil))
}

// lastLines keeps the last lines that were written to it. Each write is one line.
type lastLines struct {
	mu    sync.Mutex
	lines []string
}

func (l *lastLines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines[max(len(l.lines)+1-keptLines, 0):], string(line))
	return len(line), nil
}
