package raftgroup

import (
	"cmp"
	"time"
)

// A publish may linger (be delayed) to share an entry with later publishes, if the delay doesn't
// slow down its publisher:
//
//  1. The client's connection asks its PublisherPace whether the publisher keeps sending without
//     waiting for confirms. If so, it sets Submission.MayWait.
//  2. The leader asks its entryPace how long such a submission may linger (Loop.lingerEndWith).
//
// Fewer entries mean less work for all brokers, so even the median confirm comes sooner. "Lingering
// publishes" in docs/contributing/performance.md tells how to measure that.
// The alternative, Config.CommitDelay, needs no estimate of the pace, but it also delays publishers
// that wait for their confirms.

const (
	// publishLinger is how long a publish may linger, counted from the previous entry.
	publishLinger = time.Millisecond
	// If entries are slow to commit, as on a busy machine, the linger time grows to an entry's
	// latency × lingerEntries, up to maxPublishLinger. The time grows only if the average number of
	// submissions per entry is at least the constant sharedBy.
	maxPublishLinger = 5 * time.Millisecond
	lingerEntries    = 2
	sharedBy         = 2
	// From an average of crowdedBy submissions per entry on, all up to smallSubmission bytes linger: see
	// entryPace.queueing. A larger one is a batch already, and its publisher would lose rate.
	crowdedBy       = 4
	smallSubmission = 4 << 10
	// paceWeight is roughly the number of entries that the moving averages cover.
	paceWeight = 16
	// A publisher's recorded peak of unconfirmed publishes shrinks by the factor peakDecay with each
	// submission. The publisher's confirm window counts as full if its number of unconfirmed publishes
	// exceeds fullWindow × peak.
	peakDecay  = 1 - 1./32
	fullWindow = 0.75
)

// PublisherPace estimates whether a publisher waits for its confirms. It is not safe for concurrent
// use.
type PublisherPace struct{ peak float64 }

// IsPipelining records the publisher's number of unconfirmed publishes at a submission, and reports
// whether the publisher will probably keep sending. A publisher that waits for confirms has filled
// its window, so its number of unconfirmed publishes is near its recent peak.
func (p *PublisherPace) IsPipelining(unconfirmed uint64) bool {
	p.peak = max(float64(unconfirmed), p.peak*peakDecay)
	return float64(unconfirmed) <= fullWindow*p.peak
}

// entryPace keeps moving averages of the latency and size of recent entries.
type entryPace struct {
	index       uint64 // the entry being timed, 0 for none
	since       time.Time
	took        time.Duration // average time from proposing an entry to applying it, capped at maxPublishLinger
	latency     time.Duration // the same average without a cap
	quickest    time.Duration // the shortest such time in this term, or 0
	submissions float64       // average number of submissions per entry
}

func (p *entryPace) proposed(index uint64, submissions int, now time.Time) {
	if p.index == 0 {
		p.index, p.since = index, now
	}
	p.submissions += (float64(submissions) - p.submissions) / paceWeight
}

func (p *entryPace) applied(index uint64, now time.Time) {
	if p.index == 0 || index < p.index {
		return
	}
	took := now.Sub(p.since)
	p.quickest = min(took, cmp.Or(p.quickest, took))
	p.latency += (took - p.latency) / paceWeight
	p.took += (min(took, maxPublishLinger) - p.took) / paceWeight
	p.index = 0
}

// linger returns how long a publish may linger, counted from the previous entry.
func (p *entryPace) linger() time.Duration {
	if p.submissions < sharedBy {
		return publishLinger
	}
	return min(max(lingerEntries*p.took, publishLinger), maxPublishLinger)
}

func (p *entryPace) isCrowdedFor(s *Submission) bool {
	return p.submissions >= crowdedBy && len(s.Ops) <= smallSubmission
}

// queueing returns how long entries wait for busy processors or disks. Publishers that wait for their confirms lose
// that time anyway, and larger entries shorten it. On an idle machine it is near zero, however far away the mirrors are.
func (p *entryPace) queueing() time.Duration { return min(p.latency-p.quickest, maxPublishLinger) }

// slowCommit is more than a commit takes within one rack, and less than it takes between zones.
const slowCommit = 1500 * time.Microsecond

// HasDistantMirrors reports whether even this leader's quickest commit was slow. A round trip to the mirrors then
// costs more than a further message.
func (l *Loop) HasDistantMirrors() bool { return l.pace.quickest >= slowCommit }
