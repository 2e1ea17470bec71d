package clustertime

import "sync/atomic"

// timeline is a time that runs on this process's monotonic clock. One goroutine at a time may change it, and any may
// read the atomic fields.
type timeline struct {
	// origin is the time at which the process began, in Unix nanoseconds. It is valid if isKnown is set.
	origin  atomic.Int64
	isKnown atomic.Bool
	term    uint64 // a group's term, or the cluster's era
}

// follow takes an estimate of the origin. Every reading arrives a little late, so the highest estimate is the best.
//
// A new term replaces the estimate, because its time may be behind the former term's. A broker that kept the higher
// one would make the time jump forward when it leads, and delays would end early.
func (t *timeline) follow(term uint64, origin int64) {
	if !t.isKnown.Load() || term != t.term || origin > t.origin.Load() {
		t.term = term
		t.origin.Store(origin)
		t.isKnown.Store(true)
	}
}
