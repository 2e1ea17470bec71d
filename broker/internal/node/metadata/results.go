package metadata

import (
	"errors"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// errResultsLost needs a change of the leader and a checkpoint from another broker, both within one request.
var errResultsLost = errors.New("the result of the change was lost with the topology's leader")

// ownResults keeps the results of this broker's submissions until their callers take them. A leader's
// answer is not enough: if the gateway repeats a submission that an earlier leader had logged, the new
// leader answers without results. But this replica applies the earlier entry too.
type ownResults struct {
	mu         sync.Mutex
	session    entry.SessionID
	callers    int
	bySequence map[uint64][]topology.OpResult // nil without callers
}

// expect keeps the session's results until the caller has called done.
func (o *ownResults) expect(session entry.SessionID) (done func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.callers == 0 {
		o.session = session
		o.bySequence = make(map[uint64][]topology.OpResult)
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

func (o *ownResults) keep(results []topology.Result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range results {
		if o.callers > 0 && r.Session == o.session && !r.Duplicate {
			o.bySequence[r.Sequence] = r.Ops
		}
	}
}

// take finds nothing if this replica has skipped the submission's entry, with a checkpoint.
func (o *ownResults) take(sequence uint64) (results []topology.OpResult, found bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	results, found = o.bySequence[sequence]
	delete(o.bySequence, sequence)
	return results, found
}
