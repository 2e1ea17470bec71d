package gateway

import (
	"cmp"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// A submission may name queues that are held, or have moved: see Moves. The Client then submits one part for each such
// queue, and one for the rest. The submission's callback gets the joined outcome of the parts.

// mustSplit reports whether a submission at a Client names a queue whose ops must follow a move. REQUIRES: at.mu held.
func (ms *Moves) mustSplit(at *Client, s *Submission, released *move) bool {
	if s.Here || !ms.anyMoved() {
		return false
	}
	return queue.NamesQueue(s.Ops, func(q entry.QueueID) bool { return ms.detour(at, q, released) != nil })
}

// submitInParts submits the part that stays, and lets the others follow their queues.
//
// REQUIRES: mu held. The method unlocks it.
func (c *Client) submitInParts(s *Submission, released *move) {
	// A hold may begin or end meanwhile, so look each queue up only once.
	moves := make(map[entry.QueueID]*move)
	moveOf := func(q entry.QueueID) *move {
		if _, known := moves[q]; !known {
			moves[q] = c.Moves.detour(c, q, released)
		}
		return moves[q]
	}
	parts, skipped := queue.Split(s.Ops, moveOf)
	whole := &joinedOutcome{submission: s, left: len(parts) + 1, results: skipped, isCommitted: true}
	var following []func()
	for _, p := range parts {
		part := s.part(p, moveOf)
		part.Done = func(o raftgroup.Outcome) { whole.add(p.Ordinals, o) }
		if p.Place == nil {
			c.mu.submit(part)
			continue
		}
		following = append(following, func() {
			p.Place.follow(func(to *Client, released *move) { submitPart(c, to, released, part, p) })
		})
	}
	c.mu.Unlock()
	for _, follow := range following {
		follow()
	}
	whole.add(nil, raftgroup.Outcome{Index: 1})
}

// submitPart submits a part that has followed its queue. It refuses numbered publishes whose queue has changed its
// group, because their other queues may not be there: see queue.Part. Their producer sends them again, by the new route.
func submitPart(from, to *Client, released *move, part *Submission, p *queue.Part[*move]) {
	if p.IsNumbered && to != from {
		refused := raftgroup.Outcome{Index: 1}
		for i := range p.Ordinals {
			refused.Ops = append(refused.Ops, queue.OpResult{Op: i, Kind: queue.Enqueue, Code: queue.Relocating})
		}
		part.Done(refused)
		return
	}
	to.mu.Lock()
	if isWeak(part.Quorum, to.Voters) {
		part.Quorum = replicate.QuorumMajority
	}
	to.mu.Unlock()
	to.submit(part, released)
}

// part returns the submission for one part of s.
//
// A caller may later prove with a barrier that its earlier submissions are stored. That barrier goes only to the
// caller's own group. So a part for another group must be stored for good when it completes: it is never early, has
// no weak quorum, and doesn't time out.
func (s *Submission) part(p *queue.Part[*move], moveOf func(entry.QueueID) *move) *Submission {
	part := &Submission{Ops: p.Ops, Quorum: s.Quorum, NoTimeout: true, MayLinger: s.MayLinger, MayWait: s.MayWait, Delays: s.Delays}
	if p.Place == nil {
		part.NoTimeout, part.WantsConfirm, part.Early = s.NoTimeout, s.WantsConfirm, s.Early
	}
	for _, n := range s.Settlements {
		if !n.Dependent && !p.IsNumbered && moveOf(n.Queue) == p.Place {
			part.Settlements = append(part.Settlements, n)
		}
	}
	return part
}

// joinedOutcome collects the outcomes of a submission's parts.
type joinedOutcome struct {
	submission *Submission

	mu          sync.Mutex
	left        int // the parts without an outcome
	outcome     raftgroup.Outcome
	isCommitted bool             // no part has only reached a weak quorum
	results     []queue.OpResult // by the ordinals of the whole submission
	found       map[int]bool     // the ops that have found a queue in some part
	stored      map[int]bool     // the ops that have no result in some part
}

// add takes the outcome of a part whose ops have the given ordinals. The last call completes the submission.
func (j *joinedOutcome) add(ordinals []int, o raftgroup.Outcome) {
	j.mu.Lock()
	j.outcome.Err = cmp.Or(j.outcome.Err, o.Err)
	j.outcome.Early = j.outcome.Early || o.Early
	j.outcome.Index = max(j.outcome.Index, o.Index)
	j.isCommitted = j.isCommitted && o.Index != 0
	missing := make(map[int]bool)
	for _, r := range o.Ops {
		missing[r.Op] = r.Code == queue.NoQueue
		r.Op = ordinals[r.Op]
		j.results = append(j.results, r)
	}
	for i, ordinal := range ordinals {
		isMissing, hasResult := missing[i]
		if !isMissing {
			base.Put(&j.found, ordinal, true)
		}
		if !hasResult {
			base.Put(&j.stored, ordinal, true)
		}
	}
	j.left--
	isLast := j.left == 0
	j.mu.Unlock()
	if isLast {
		j.complete()
	}
}

// complete gives each op one result. A publish may have been in several parts. It lacks its queues only if it did so
// in all of them, is a duplicate only if none has stored it, and fails if it has failed in any.
func (j *joinedOutcome) complete() {
	results := slices.DeleteFunc(j.results, func(r queue.OpResult) bool {
		return (r.Code == queue.NoQueue && j.found[r.Op]) || (r.IsDuplicate() && j.stored[r.Op])
	})
	slices.SortStableFunc(results, func(a, b queue.OpResult) int { return cmp.Or(cmp.Compare(a.Op, b.Op), cmp.Compare(b.Code, a.Code)) })
	j.outcome.Ops = slices.CompactFunc(results, func(a, b queue.OpResult) bool { return a.Op == b.Op })
	if !j.isCommitted {
		j.outcome.Index = 0
	}
	j.submission.end(j.outcome)
}
