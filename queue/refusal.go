package queue

import (
	"cmp"
	"slices"
)

// maxRefusals limits the runs that are remembered per session. A run is a series of consecutive
// publishes that were refused.
const maxRefusals = 1024

// refusals records which of a session's ops were refused, so that a resubmission to a
// later leader gets the same results. Submissions whose sequence number is below
// refusals.floor have been forgotten.
type refusals struct {
	floor uint64
	runs  []refusal // ascending
}

// refusal is a run of consecutive ops of one submission.
type refusal struct {
	seq         uint64
	first, last uint32
}

// add records that an op of the newest submission was refused.
func (r *refusals) add(seq uint64, op uint32) {
	if n := len(r.runs); n > 0 && r.runs[n-1].seq == seq && r.runs[n-1].last+1 == op {
		r.runs[n-1].last = op
		return
	}
	// Make room by forgetting all runs of the oldest submission.
	if len(r.runs) == maxRefusals {
		r.floor = r.runs[0].seq + 1
		n := 1
		for n < len(r.runs) && r.runs[n].seq < r.floor {
			n++
		}
		r.runs = r.runs[n:]
	}
	if seq < r.floor {
		return // This one submission has more than maxRefusals runs.
	}
	r.runs = append(r.runs, refusal{seq, op, op})
}

// has reports whether an op was refused. The second result is false if the submission has been
// forgotten, that is, if its sequence number is below r.floor.
func (r *refusals) has(seq uint64, op uint32) (refused, known bool) {
	if seq < r.floor {
		return false, false
	}
	at, _ := slices.BinarySearchFunc(r.runs, refusal{seq: seq, last: op}, func(a, b refusal) int {
		return cmp.Or(cmp.Compare(a.seq, b.seq), cmp.Compare(a.last, b.last))
	})
	return at < len(r.runs) && r.runs[at].seq == seq && r.runs[at].first <= op, true
}
