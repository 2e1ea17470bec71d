package raftgroup

import "time"

// A round that proposes a large entry copies it three times: into the payload, within raft, and into the frames for the
// mirrors. For hundreds of megabytes that takes longer than an election timeout. Such a round is no sign of a paused or
// hung process, so it gets more time.

const (
	// leastLargeEntry is the size from which copying an entry may delay heartbeats.
	leastLargeEntry = 8 << 20
	// leastCopyRate is the bytes of an entry that even a busy machine handles in a second.
	leastCopyRate = 32 << 20
)

// CopyTime returns the most time that a loop needs to copy an entry, or 0 if that time is negligible.
func CopyTime(size int) time.Duration {
	if size < leastLargeEntry {
		return 0
	}
	return time.Duration(size) * time.Second / leastCopyRate
}

// longRound is the zero value unless the current round has proposed a large entry.
type longRound struct {
	allowance time.Duration // so much of the round's time is no pause
	standIns  []func()      // the results of Elections.StandIn
}

// expectCopying announces an entry of the given size.
func (l *Loop) expectCopying(size int) {
	took := CopyTime(size)
	if took == 0 {
		return
	}
	l.long.allowance += took
	if l.elections != nil {
		l.long.standIns = append(l.long.standIns, l.elections.StandIn(took))
	}
}

// endCopying returns the round's allowance.
func (l *Loop) endCopying() (allowance time.Duration) {
	for _, end := range l.long.standIns {
		end()
	}
	allowance, l.long = l.long.allowance, longRound{}
	return allowance
}
