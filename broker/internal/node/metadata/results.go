package metadata

import (
	"fmt"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// errResultsLost is returned if a change was applied, but its results are unknown. That is rare: a new leader
// has answered without results (see ownResults), and this replica has skipped the entry by adopting a checkpoint.
// Callers treat it like a timeout, which leaves the outcome open too.
var errResultsLost = fmt.Errorf("%w: the leader's answer was lost", raftgroup.ErrPublishTimeout)

// ownResults keeps the results of this broker's submissions until their callers take them. A leader's answer is not
// enough: if the gateway repeats a submission that an earlier leader had logged, the new leader answers without
// results. This replica computes the same results when it applies the earlier leader's entry, so ownResults
// collects them there.
type ownResults struct {
	mu         sync.Mutex
	session    entry.SessionID
	callers    int
	bySequence map[uint64]raftgroup.Outcome // nil without callers
}

// expect keeps the session's results until the caller has called done.
func (o *ownResults) expect(session entry.SessionID) (done func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.callers == 0 {
		o.session = session
		o.bySequence = make(map[uint64]raftgroup.Outcome)
	}
	o.callers++
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.callers--
		if o.callers == 0 { // This also drops the results that nobody has waited for.
			o.bySequence = nil
		}
	}
}

// keep stores those results of an applied entry that belong to this broker's session, if any caller expects
// results.
func (o *ownResults) keep(index uint64, results []topology.Result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range results {
		if o.callers > 0 && r.Session == o.session && !r.Duplicate {
			o.bySequence[r.Sequence] = raftgroup.Outcome{Topology: r.Ops, Index: index}
		}
	}
}

// take removes and returns a submission's results. It finds none if this replica has adopted a checkpoint
// instead of applying the submission's entry.
func (o *ownResults) take(sequence uint64) (outcome raftgroup.Outcome, found bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	outcome, found = o.bySequence[sequence]
	delete(o.bySequence, sequence)
	return outcome, found
}
