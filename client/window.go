package client

import (
	"context"
	"sync"
	"time"
)

// window limits the number and the total size of unconfirmed messages. Callers wait while the window
// is full, and are admitted in order of arrival.
type window struct {
	slots    chan struct{}
	maxBytes int64

	mu struct {
		sync.Mutex
		bytes   int64
		waiting []byteWaiter
	}
}

type byteWaiter struct {
	size  int64
	ready chan struct{}
}

func newWindow(count int, bytes int64) *window {
	return &window{slots: make(chan struct{}, count), maxBytes: bytes}
}

// enter reserves room for a message of the given size. It returns ctx's cause if ctx ends, and
// ErrClosed if the channel "stopping" is closed. It returns ErrTimeout once it has waited for the
// duration "patience"; a negative duration means no timeout.
func (w *window) enter(ctx context.Context, stopping <-chan struct{}, size int64, patience time.Duration) error {
	var late alarm // The timer is set only if the caller has to wait.
	defer late.release()
	select {
	case w.slots <- struct{}{}:
	default:
		select {
		case w.slots <- struct{}{}:
		case <-ctx.Done():
			return causeOf(ctx)
		case <-stopping:
			return ErrClosed
		case <-late.set(patience):
			return ErrTimeout
		}
	}
	w.mu.Lock()
	if len(w.mu.waiting) == 0 && w.fits(size) {
		w.mu.bytes += size
		w.mu.Unlock()
		return nil
	}
	mine := byteWaiter{size, make(chan struct{})}
	w.mu.waiting = append(w.mu.waiting, mine)
	w.mu.Unlock()
	var err error
	select {
	case <-mine.ready:
		return nil
	case <-ctx.Done():
		err = causeOf(ctx)
	case <-stopping:
		err = ErrClosed
	case <-late.set(patience):
		err = ErrTimeout
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	<-w.slots
	for i, other := range w.mu.waiting {
		if other.ready == mine.ready {
			w.mu.waiting = append(w.mu.waiting[:i], w.mu.waiting[i+1:]...)
			w.admit() // The next waiter may fit.
			return err
		}
	}
	w.release(size) // The caller was admitted meanwhile, so give back the reserved bytes.
	return err
}

// timers pools the timers of publishers that wait for the window. Under load, almost all publishers wait.
var timers = sync.Pool{New: func() any {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}}

// alarm is a pooled timer that starts on the first call of alarm.set. It never fires if that
// method is given a negative duration.
type alarm struct{ timer *time.Timer }

func (a *alarm) set(d time.Duration) <-chan time.Time {
	if d < 0 {
		return nil
	}
	if a.timer == nil {
		a.timer = timers.Get().(*time.Timer)
		a.timer.Reset(d)
	}
	return a.timer.C
}

// release stops the timer and puts it back in the pool.
func (a *alarm) release() {
	if a.timer != nil {
		a.timer.Stop()
		timers.Put(a.timer)
	}
}

// fits reports whether there is room. A message larger than the window fits if the window is empty.
// REQUIRES: mu held.
func (w *window) fits(size int64) bool { return w.mu.bytes == 0 || w.mu.bytes+size <= w.maxBytes }

// leave frees a message's slot and bytes.
func (w *window) leave(size int64) {
	w.mu.Lock()
	w.release(size)
	w.mu.Unlock()
	<-w.slots
}

// release frees bytes and admits waiters. REQUIRES: mu held.
func (w *window) release(size int64) {
	w.mu.bytes -= size
	w.admit()
}

// admit admits waiters in order for as long as they fit. REQUIRES: mu held.
func (w *window) admit() {
	for len(w.mu.waiting) > 0 && w.fits(w.mu.waiting[0].size) {
		w.mu.bytes += w.mu.waiting[0].size
		close(w.mu.waiting[0].ready)
		w.mu.waiting = w.mu.waiting[1:]
	}
}
