package raftgroup

import "time"

const (
	// publishLinger is how long after the last entry a publish may linger, if its publisher uses
	// confirms but doesn't wait for them. Fewer entries mean less work for all brokers, so under load
	// the confirms arrive sooner.
	publishLinger = time.Millisecond
	// If entries are slow, as on a busy machine, the linger grows to lingerEntries times an entry's
	// latency, up to maxPublishLinger. It grows only if entries average at least sharedBy
	// submissions.
	maxPublishLinger = 5 * time.Millisecond
	lingerEntries    = 2
	sharedBy         = 2
	// paceWeight is roughly the number of entries that the moving averages cover.
	paceWeight = 16
)

// pace keeps moving averages of the latency and size of recent entries.
type pace struct {
	index       uint64 // the entry being timed, 0 for none
	since       time.Time
	took        time.Duration // from proposal to apply, capped at maxPublishLinger
	latency     time.Duration // the same without the cap
	submissions float64       // per entry
}

func (p *pace) proposed(index uint64, submissions int, now time.Time) {
	if p.index == 0 {
		p.index, p.since = index, now
	}
	p.submissions += (float64(submissions) - p.submissions) / paceWeight
}

func (p *pace) applied(index uint64, now time.Time) {
	if p.index == 0 || index < p.index {
		return
	}
	took := now.Sub(p.since)
	p.latency += (took - p.latency) / paceWeight
	p.took += (min(took, maxPublishLinger) - p.took) / paceWeight
	p.index = 0
}

// linger returns how long after the last entry a publish may linger.
func (p *pace) linger() time.Duration {
	if p.submissions < sharedBy {
		return publishLinger
	}
	return min(max(lingerEntries*p.took, publishLinger), maxPublishLinger)
}
