package gateway

// MaxInFlightBytes and MaxInFlightCount bound a connection's pending submissions. An oversized
// submission is admitted if no other is pending.
const (
	MaxInFlightBytes = 8 << 20
	MaxInFlightCount = 256
)

// Window counts the submissions that a connection or other submitter has in flight. The caller
// provides locking.
type Window struct{ Bytes, Count int }

// Fits reports whether a submission of the given size in bytes may be sent now. If not, ask again
// after a call of Remove.
func (w *Window) Fits(size int) bool {
	return w.Count == 0 || (w.Count < MaxInFlightCount && w.Bytes+size <= MaxInFlightBytes)
}

// Add counts a submission.
func (w *Window) Add(size int) { w.Count++; w.Bytes += size }

// Remove undoes Add when the submission's result arrives.
func (w *Window) Remove(size int) { w.Count--; w.Bytes -= size }
