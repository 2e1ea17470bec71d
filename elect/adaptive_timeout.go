package elect

import "time"

const (
	// timeoutFactor sets the timeout as a multiple of the longest recent gap between beats.
	timeoutFactor = 3
	// gapMemory is roughly how long a gap is remembered.
	gapMemory = 5 * time.Second
)

// adaptiveTimeout stretches timeouts when the leader's heartbeats (beats) come late. On overloaded
// machines or networks the leader is late, not lost, and an election would only add to the load.
// The gap between beats is measured over all leaders that this broker has heard.
type adaptiveTimeout struct{ longestGap time.Duration }

// observe records the gap between two signs of life. The gap is capped at the second argument, so
// that one pause of the leader does not inflate later timeouts too much.
func (p *adaptiveTimeout) observe(gap, most time.Duration) {
	gap = min(max(gap, 0), most)
	p.longestGap = max(gap, p.longestGap-time.Duration(float64(p.longestGap)*gap.Seconds()/gapMemory.Seconds()))
}

// scale stretches d, which is a wait within an election round, by the same factor by which p.adapt
// stretches the timeout. When beats are late, the answers in a round are late too.
func (p *adaptiveTimeout) scale(d, timeout time.Duration) time.Duration {
	return time.Duration(float64(d) * float64(p.adapt(timeout)) / float64(timeout))
}

// adapt stretches a base timeout. It returns timeoutFactor times the longest gap, clamped to
// between one and three times the base.
func (p *adaptiveTimeout) adapt(timeout time.Duration) time.Duration {
	return min(max(timeout, timeoutFactor*p.longestGap), timeoutFactor*timeout)
}
