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

// expect announces an entry of the given size. The elections may be nil.
func (r *longRound) expect(size int, elections Elections) {
	took := CopyTime(size)
	if took == 0 {
		return
	}
	r.allowance += took
	if elections != nil {
		r.standIns = append(r.standIns, elections.StandIn(took))
	}
}

// end returns the round's allowance.
func (r *longRound) end() (allowance time.Duration) {
	for _, end := range r.standIns {
		end()
	}
	allowance, *r = r.allowance, longRound{}
	return allowance
}

// withPages makes the system provide the pages of an empty buffer for a large entry, and returns the buffer. That is
// most of the time of a copy into new memory. Go can't interrupt a copy, so a garbage collection would make the whole
// process wait for it.
func withPages(buffer []byte) []byte {
	const pageBytes = 4 << 10
	if room := buffer[:cap(buffer)]; len(room) >= leastLargeEntry {
		for i := 0; i < len(room); i += pageBytes {
			room[i] = 0
		}
	}
	return buffer
}
