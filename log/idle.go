package log

import "time"

// The writer reuses its buffers for every batch, and under load they grow to several MiB. The writer
// releases the buffers to the system once it has written less than idleBytes within idleTime.
const (
	idleTime  = 2 * time.Second
	idleBytes = 1 << 20
)

// idleDetector detects that the buffers are too large for the write rate. Only the writer uses it.
type idleDetector struct {
	due         <-chan time.Time // fires at the next check; nil while the buffers are small
	buffered    int              // bytes written since the buffers were last released
	recentBytes int              // bytes written since the last check
}

func (c *idleDetector) wrote(bytes int) {
	c.buffered += bytes
	c.recentBytes += bytes
}

// wait returns a channel that fires when shouldRelease should be called, or nil if no check is needed.
func (c *idleDetector) wait() <-chan time.Time {
	if c.due == nil && c.buffered > idleBytes {
		c.due, c.recentBytes = time.After(idleTime), 0
	}
	return c.due
}

// shouldRelease reports whether the writer should release its buffers.
func (c *idleDetector) shouldRelease() bool {
	c.due = nil
	if c.recentBytes > idleBytes {
		return false
	}
	c.buffered = 0
	return true
}

// releaseBuffers releases the writer's buffers. REQUIRES: nothing is staged.
func (w *writer) releaseBuffers() {
	w.batch.bytes, w.staged, w.commitOnly, w.parity.unmarked = nil, nil, nil, nil
}
