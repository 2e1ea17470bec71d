package traces

import "sync/atomic"

// QueuePrefix starts the names of the streams that keep traces. Their messages are never traced, and neither
// are those of the firehose.
const QueuePrefix = "amq.mirrormq.trace"

// Sink receives the steps of one trace. Its methods run on many goroutines at once, in the path of messages and
// under its locks. So they must not block, and must not call the broker. Calls may still come after Tap.Replace.
type Sink interface {
	// Take may keep the step. If it has no room, it drops the step and counts it.
	Take(Step)
	// Missed says that up to n steps are lacking, because the broker could not examine or remember their messages.
	Missed(n uint64)
}

// Watch is an active trace.
type Watch struct {
	Filter Filter
	Sink   Sink
}

// Tap holds a broker's active traces. The zero value has none. Its methods are safe from any goroutine.
type Tap struct {
	watches atomic.Pointer[[]Watch]
}

// Replace makes these the only active traces. It keeps the slice.
func (t *Tap) Replace(watches []Watch) { t.watches.Store(&watches) }
