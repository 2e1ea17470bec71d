package tracing

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

const (
	// A report of a gap is written afterwards, and doesn't say when the gap began. So the gap is assumed to begin
	// gapReach before its report.
	gapReach = 10 * time.Second
	// clockSkew is the assumed limit on the difference between two brokers' clocks.
	clockSkew = time.Second
	// maxGaps bounds the memory of a search. Once the list is this long, a new report extends the latest gap with the
	// same broker and cause, however old that gap is.
	maxGaps = 500
	// maxStoryGaps bounds the gaps that one story lists.
	maxStoryGaps = 5
	// An unreachable broker can't report its own gap, so the topology's leader writes a record for it, called a mark.
	// The mark's Kind is leadLost, its Detail is this constant, and its User is the absent broker's name.
	unreachable = "unreachable"
)

// gap is a period in which a broker may have lost steps. Stories list their gaps, because a reader would otherwise take
// a missing step for a lost message. The period runs from since to Time. A zero Time means that it has not ended.
type gap struct {
	apitypes.TraceGap
	since time.Time
	cause traces.Kind // gapReport for dropped steps, or brokerStarted, leadLost or unreachable
	// position is where the trace's stream has the gap's latest report, or 0 if it has none.
	position uint64
}

// gaps collects the gaps that one search finds. The search uses it in three phases:
//
//  1. It calls note for each record in the stream that reports a gap.
//  2. It calls finish with the gaps that are known from outside the stream: see Service.knownGaps.
//  3. It calls touching for each story, to list the gaps that may concern that story.
type gaps []gap

// note adds the gaps that a record reports. dropped is the number of steps that its broker has dropped just before it.
func (all *gaps) note(r *record, dropped uint64) {
	if dropped > 0 {
		g := all.extendOrAdd(r, gapReport)
		g.Steps += dropped
		g.Text = fmt.Sprintf("Broker %s has dropped up to %d of its steps. The messages were not affected.", r.Broker, g.Steps)
	}
	switch {
	case r.Kind == brokerStarted:
		all.extendOrAdd(r, r.Kind).Text = fmt.Sprintf("Broker %s has started, so the last steps before its end may be missing.", r.Broker)
	case r.Kind == leadLost && r.Detail == unreachable:
		r.Broker = r.User // The gap belongs to the absent broker, not to the one that wrote the mark.
		all.extendOrAdd(r, unreachable).Text = absenceOf(r.Broker).Text
	case r.Kind == leadLost:
		all.extendOrAdd(r, r.Kind).Text = fmt.Sprintf("Broker %s has lost the lead of queues, so steps from just before may be missing.", r.Broker)
	}
}

func absenceOf(broker string) apitypes.TraceGap {
	return apitypes.TraceGap{Broker: broker, Text: fmt.Sprintf("Broker %s became unreachable, so its last steps may be missing.", broker)}
}

// extendOrAdd returns the gap for a report. Reports with the same broker and cause extend one gap if they are less
// than gapReach apart. Two starts of a broker stay separate gaps, however close they are, unless the list has
// reached maxGaps.
//
// For example, a broker reports dropped steps at the seconds 20, 25 and 40. The first two reports make one gap from
// 10 to 25. The third comes 15 s after that gap's end, so it makes a new gap from 30 to 40.
func (all *gaps) extendOrAdd(r *record, cause traces.Kind) *gap {
	for i, g := range slices.Backward(*all) {
		continues := cause != brokerStarted && r.Time.Sub(g.Time) < gapReach
		if g.Broker == r.Broker && g.cause == cause && (continues || len(*all) >= maxGaps) {
			(*all)[i].Time = r.Time
			(*all)[i].position = r.position
			return &(*all)[i]
		}
	}
	*all = append(*all, gap{apitypes.TraceGap{Broker: r.Broker, Time: r.Time}, r.Time.Add(-gapReach), cause, r.position})
	return &(*all)[len(*all)-1]
}

// finish adds the gaps that are known from outside the stream, and sorts all gaps by their ends.
//
// A broker that is still unreachable may appear twice: as a known gap without an end, and as a mark in the stream.
// The inner loop looks for that mark's gap, which must be the broker's latest. The known gap replaces it, and takes
// over its beginning.
func (all *gaps) finish(known []apitypes.TraceGap) {
	for _, k := range known {
		added := gap{TraceGap: k, since: cmp.Or(k.Time, time.Now()).Add(-gapReach)}
		for i, g := range slices.Backward(*all) {
			if g.Text == k.Text { // The text names both the broker and the cause.
				added.since = g.since
				*all = slices.Delete(*all, i, i+1)
			}
			if g.Broker == k.Broker { // Only the broker's latest gap can still last.
				break
			}
		}
		*all = append(*all, added)
	}
	base.SortStable(*all, func(a, b gap) int { return a.end().Compare(b.end()) })
}

// end returns the gap's end, or a time in the far future if the gap has not ended.
func (g gap) end() time.Time { return cmp.Or(g.Time, time.Unix(math.MaxUint32, 0)) }

func (all gaps) list() []apitypes.TraceGap {
	list := make([]apitypes.TraceGap, len(all))
	for i, g := range all {
		list[i] = g.TraceGap
	}
	return list
}

// touching returns the gaps in which a path may lack steps. It returns each gap that it can't rule out in one of two
// ways:
//
//   - The gap is before the path. The path must begin with its publish, or earlier steps could be missing. The gap
//     must have ended more than clockSkew before the path's earliest step. A clock may have been set back, so the
//     gap's report must also not follow the publish in the stream.
//   - The gap is after the path. The path must be complete, or later steps could be missing. The gap must have begun
//     after the path's latest step.
//
// For example, a message is published at second 100, delivered at 101 and acked at 102. A gap from 80 to 90 is before
// its path, and one from 110 to 120 is after it. If the path lacks the ack, the later gap touches it.
func (all gaps) touching(p *path) (list []apitypes.TraceGap) {
	byTime := func(a, b *record) int { return a.Time.Compare(b.Time) }
	first, last := slices.MinFunc(p.steps, byTime).Time, slices.MaxFunc(p.steps, byTime).Time
	hasStart, isComplete := p.steps[0].Queue == "", p.isComplete() // A publish is a step without a queue.
	for _, g := range all {
		isBefore := hasStart && g.end().Add(clockSkew).Before(first) && g.position <= p.steps[0].position
		isAfter := isComplete && g.since.After(last)
		if !isBefore && !isAfter {
			list = append(list, g.TraceGap)
		}
	}
	return list
}

// isComplete reports whether a path shows no sign of a missing step:
//
//   - It begins with a publish, and the message has left all its queues.
//   - An answer (an ack, a reject or a requeue) follows each delivery, and a delivery precedes each answer.
//   - A requeue precedes each redelivery.
func (p *path) isComplete() bool {
	// Both lists name queues that may still hold the message.
	if len(p.open)+len(p.doubtful) > 0 || p.steps[0].Queue != "" {
		return false
	}
	for i, r := range p.steps[1:] {
		before := p.steps[i].Kind // The range starts at the second step, so this is the step before r.
		isAnswer := r.Kind == traces.Acked || r.Kind == traces.Rejected || r.Kind == traces.Requeued
		followsDelivery := before == traces.Delivered
		if isAnswer != followsDelivery {
			return false
		}
		if r.Redelivered && before != traces.Requeued {
			return false
		}
	}
	return true
}
