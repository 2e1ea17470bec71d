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
	// gapReach is how long before its report a gap usually begins. Reports of one cause within that time are one gap.
	gapReach = 10 * time.Second
	// clockSkew is allowed between two brokers.
	clockSkew = time.Second
	// Beyond maxGaps, a broker's latest gap of a kind takes its further ones. maxStoryGaps bounds the list of a story.
	maxGaps, maxStoryGaps = 500, 5
	// unreachable is the Detail of a mark leadLost that the topology's leader has written. Its User is the broker.
	unreachable = "unreachable"
)

// gap lasts from since to its Time. A zero Time means that it still lasts.
type gap struct {
	apitypes.TraceGap
	since time.Time
	cause traces.Kind
}

type gaps []gap

// note takes a mark, or a step before which its broker has dropped others.
func (all *gaps) note(r *record, dropped uint64) {
	if dropped > 0 {
		g := all.at(r, gapReport)
		g.Steps += dropped
		g.Text = fmt.Sprintf("Broker %s has dropped up to %d of its steps. The messages were not affected.", r.Broker, g.Steps)
	}
	switch {
	case r.Kind == brokerStarted:
		all.at(r, r.Kind).Text = fmt.Sprintf("Broker %s has started, so the last steps before its end may be missing.", r.Broker)
	case r.Kind == leadLost && r.Detail == unreachable:
		r.Broker = r.User
		all.at(r, unreachable).Text = absenceOf(r.Broker).Text
	case r.Kind == leadLost:
		all.at(r, r.Kind).Text = fmt.Sprintf("Broker %s has lost the lead of queues, so steps from just before may be missing.", r.Broker)
	}
}

func absenceOf(broker string) apitypes.TraceGap {
	return apitypes.TraceGap{Broker: broker, Text: fmt.Sprintf("Broker %s became unreachable, so its last steps may be missing.", broker)}
}

// at returns the gap that a report continues or begins.
func (all *gaps) at(r *record, cause traces.Kind) *gap {
	for i, g := range slices.Backward(*all) {
		continues := cause != brokerStarted && r.Time.Sub(g.Time) < gapReach
		if g.Broker == r.Broker && g.cause == cause && (continues || len(*all) >= maxGaps) {
			(*all)[i].Time = r.Time
			return &(*all)[i]
		}
	}
	*all = append(*all, gap{apitypes.TraceGap{Broker: r.Broker, Time: r.Time}, r.Time.Add(-gapReach), cause})
	return &(*all)[len(*all)-1]
}

// finish sorts the gaps, and adds those that the stream lacks. An absence that lasts replaces its mark.
func (all *gaps) finish(known []apitypes.TraceGap) {
	for _, k := range known {
		added := gap{TraceGap: k, since: cmp.Or(k.Time, time.Now()).Add(-gapReach)}
		for i, g := range slices.Backward(*all) {
			if g.Text == k.Text {
				added.since = g.since
				*all = slices.Delete(*all, i, i+1)
			}
			if g.Broker == k.Broker {
				break
			}
		}
		*all = append(*all, added)
	}
	base.SortStable(*all, func(a, b gap) int { return a.end().Compare(b.end()) })
}

func (g gap) end() time.Time { return cmp.Or(g.Time, time.Unix(math.MaxUint32, 0)) }

func (all gaps) list() []apitypes.TraceGap {
	list := make([]apitypes.TraceGap, len(all))
	for i, g := range all {
		list[i] = g.TraceGap
	}
	return list
}

// touching returns the gaps in which a way may lack steps.
func (all gaps) touching(w *way) (list []apitypes.TraceGap) {
	byTime := func(a, b *record) int { return a.Time.Compare(b.Time) }
	first, last := slices.MinFunc(w.steps, byTime).Time, slices.MaxFunc(w.steps, byTime).Time
	hasStart, isWhole := w.steps[0].Queue == "", w.isWhole()
	for _, g := range all {
		isBefore := hasStart && g.end().Add(clockSkew).Before(first)
		isAfter := isWhole && g.since.After(last)
		if !isBefore && !isAfter {
			list = append(list, g.TraceGap)
		}
	}
	return list
}

// isWhole reports whether a way has ended in all its queues, and each of its steps follows its cause. Otherwise even a
// gap that was reported much later may hold its steps.
func (w *way) isWhole() bool {
	if len(w.open)+len(w.doubtful) > 0 || w.steps[0].Queue != "" {
		return false
	}
	for i, r := range w.steps[1:] {
		before := w.steps[i].Kind
		isAnswer := r.Kind == traces.Acked || r.Kind == traces.Rejected || r.Kind == traces.Requeued
		if isAnswer != (before == traces.Delivered) || (r.Redelivered && before != traces.Requeued) {
			return false
		}
	}
	return true
}
