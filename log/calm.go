package log

import "time"

// The writer reuses its buffers for every batch, and under load they grow to several MiB. It
// releases them to the system once it has written less than calmBytes within calmTime.
const (
	calmTime  = 2 * time.Second
	calmBytes = 1 << 20
)

// calm detects that the buffers are too large for the write rate. The writer owns it.
type calm struct {
	due      <-chan time.Time // fires at the next check; nil while the buffers are small
	buffered int              // bytes written since the buffers were last released
	lately   int              // bytes written since the last check
}

func (c *calm) wrote(bytes int) {
	c.buffered += bytes
	c.lately += bytes
}

// wait returns a channel that fires when look should be called, or nil if no check is needed.
func (c *calm) wait() <-chan time.Time {
	if c.due == nil && c.buffered > calmBytes {
		c.due, c.lately = time.After(calmTime), 0
	}
	return c.due
}

// look reports whether the writer should release its buffers.
func (c *calm) look() bool {
	c.due = nil
	if c.lately > calmBytes {
		return false
	}
	c.buffered = 0
	return true
}

// giveBack releases the writer's buffers. REQUIRES: nothing is staged.
func (w *writer) giveBack() {
	w.batch.bytes, w.staged, w.commitOnly = nil, nil, nil
}
