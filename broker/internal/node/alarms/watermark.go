package alarms

import (
	"sync"
	"sync/atomic"
	"time"
)

// followInterval is how often a watermark that is a share reads the memory's size. That takes about ten small files.
const followInterval = 5 * time.Second

// watermark is the memory use above which publishers are blocked. It is a fixed size, or a share of the memory. A share
// follows the control group's limit, which may change while the broker runs. Safe from any goroutine.
type watermark struct {
	bytes atomic.Int64
	mu    struct {
		sync.Mutex         // also held to change bytes
		share      float64 // 0 for a fixed size
		readAt     time.Time
	}
}

// Load returns the watermark in bytes.
func (w *watermark) Load() int64 { return w.bytes.Load() }

// set gives the watermark its present size, and the share that it keeps from now on.
func (w *watermark) set(bytes int64, share float64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.bytes.Store(bytes)
	w.mu.share, w.mu.readAt = share, time.Now()
}

// follow applies the share to the memory's size if that is due, and reports whether the watermark has changed. The
// size 0 means unknown.
func (w *watermark) follow(memory func() int64) (changed bool) {
	w.mu.Lock()
	share, readAt := w.mu.share, w.mu.readAt
	w.mu.Unlock()
	if share == 0 || time.Since(readAt) < followInterval {
		return false
	}
	size := memory()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.share != share || !w.mu.readAt.Equal(readAt) { // An operator has just set another watermark.
		return false
	}
	w.mu.readAt = time.Now()
	bytes := int64(min(max(share*float64(size), 1), 1<<60))
	return size > 0 && w.bytes.Swap(bytes) != bytes
}
