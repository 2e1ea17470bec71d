package elect

import "time"

const (
	// backoffMemory is how long after the last useless change of leaders all of them are forgotten.
	backoffMemory = 30 * time.Second
	// maxBackoffDoublings bounds how often a wait doubles.
	maxBackoffDoublings = 4
)

// backoff counts useless changes of leaders: those that replaced a broker which was only slow. On
// a busy machine the next leader is as slow, and each change costs a pause. So each useless change
// doubles the wait for the next one.
//
// A change counts as useless until the backbone loses the former leader.
type backoff struct {
	useless int
	// from is the leader that the last change replaced, at is the time of that change.
	from string
	at   time.Time
}

// replaced records that a leader was replaced although the backbone still reached it.
func (b *backoff) replaced(now time.Time, leader string) {
	*b = backoff{useless: min(b.count(now)+1, maxBackoffDoublings), from: leader, at: now}
}

// lost takes the last change back if it replaced the broker that is lost now.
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
