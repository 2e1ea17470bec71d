package elect

import "time"

const (
	// backoffMemory is how long useless changes of leader are remembered, counted from the last one.
	backoffMemory = 30 * time.Second
	// maxBackoffDoublings bounds how often a wait doubles.
	maxBackoffDoublings = 4
)

// backoff counts useless changes of leader. A change is useless if the former leader was only slow.
// On a busy machine the next leader is just as slow, and each change causes a pause. So each
// useless change doubles the wait before the next change.
//
// A change counts as useless unless the backbone later reports the former leader as unreachable.
type backoff struct {
	useless int
	// These fields describe the last change: the leader that it replaced, and its time.
	from string
	at   time.Time
}

// replaced records that a leader was replaced although it was still reachable over the backbone.
func (b *backoff) replaced(now time.Time, leader string) {
	*b = backoff{useless: min(b.count(now)+1, maxBackoffDoublings), from: leader, at: now}
}

// lost removes the last change from the count if the replaced leader turns out to be
// unreachable.
func (b *backoff) lost(broker string) {
	if broker == b.from {
		b.useless, b.from = b.useless-1, ""
	}
}

func (b *backoff) count(now time.Time) int {
	if b.useless == 0 || now.Sub(b.at) > backoffMemory {
		return 0
	}
	return b.useless
}

// stretch doubles a wait once for each useless change.
func (b *backoff) stretch(now time.Time, wait time.Duration) time.Duration {
	return wait << b.count(now)
}
