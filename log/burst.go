package log

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A publish through an exchange often reaches several groups. Their entries come to a broker by different ways, so they
// arrive one after the other, in a burst. A writer that syncs the first at once needs a second fsync for the others, and
// the confirm waits for both. So the writer sleeps until a burst has as many groups as most recent bursts had, or until
// burstTime has passed. The confirm loses nothing by that, because it needs the last entry anyway.
//
// A burst begins only after a pause. A busy log needs no help, because appends gather during each fsync.

const (
	// burstTime is the longest time from the first append of a burst to the last. It covers two hops between zones.
	burstTime = 1500 * time.Microsecond
	// burstPause is the least time without appends before a burst.
	burstPause = 500 * time.Microsecond
	// usualShare is the share of recent bursts that must have had a number of groups, before the writer waits for as many.
	usualShare = 0.7
	// burstWeight is roughly the number of bursts that count as recent.
	burstWeight = 32
	// maxBurstGroups is the most groups for which the writer waits.
	maxBurstGroups = 8
)

// bursts predicts how many groups the current burst will have. Its times are relative to queue.created.
type bursts struct {
	began, last time.Duration   // when the current burst began, and when the latest append came or its wait ends
	groups      []entry.GroupID // those of the current burst
	// shares[n] is the share of recent bursts that had more than n groups.
	shares [maxBurstGroups]float64
}

// note counts an append that needs an fsync. It returns how long the writer should wait for further ones, or 0.
func (b *bursts) note(g entry.GroupID, now time.Duration) (wait time.Duration) {
	pause := now - b.last
	b.last = now
	if now-b.began >= burstTime {
		if pause < burstPause {
			return 0
		}
		b.learn()
		b.began, b.groups = now, b.groups[:0]
	}
	if len(b.groups) < maxBurstGroups && !slices.Contains(b.groups, g) {
		b.groups = append(b.groups, g)
	}
	if len(b.groups) == maxBurstGroups || b.shares[len(b.groups)] < usualShare {
		return 0
	}
	// A publisher that only waits for this append makes no pause.
	b.last = b.began + burstTime
	return b.last - now
}

// learn adds the burst that has ended to the shares.
func (b *bursts) learn() {
	for n := range b.shares {
		b.shares[n] -= b.shares[n] / burstWeight
		if len(b.groups) > n {
			b.shares[n] += 1. / burstWeight
		}
	}
}
