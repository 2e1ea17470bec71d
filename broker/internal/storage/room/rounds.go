package room

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

const (
	// roundTime is the pause between two counts of the targets.
	roundTime = 100 * time.Millisecond
	// countTimeout bounds how long one group without a leader holds up a round.
	countTimeout = time.Second
	// All sources ask again in every retryRounds-th round, even without an allowance. Their routes may have
	// changed, or the alarm that has stopped them may have given way to another.
	retryRounds = 10
	// waitRounds is for how many rounds a refused source counts as waiting.
	waitRounds = 2 * retryRounds
)

// Run returns allowances, and wakes the waiting sources, until ctx ends. It is idle unless a message has met an alarm.
func (g *Gate) Run(ctx context.Context) {
	for base.Await(ctx, g.firstFlow.Next, g.hasFlows.Load) == nil {
		isOver := len(g.readAlarms()) == 0 // No channel announces that a disk is nearly full.
		if !isOver {
			g.countTargets(ctx)
		}
		changed, retries := g.endRound(isOver)
		for _, from := range changed {
			g.config.OnWait(from)
		}
		for _, retry := range retries {
			retry()
		}
		if base.Sleep(ctx, roundTime) != nil {
			return
		}
	}
}

// countTargets asks the groups for the lengths of all targets, and updates the allowances.
func (g *Gate) countTargets(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for group, queues := range g.targets() {
		asking.Go(func() {
			if lengths, err := g.config.Lengths(ctx, group, queues); err == nil { // Otherwise the next round asks again.
				g.counted(group, queues, lengths)
			}
		})
	}
	asking.Wait()
}

// targets returns the targets of all flows, or none if no source waits.
func (g *Gate) targets() map[entry.GroupID][]entry.QueueID {
	g.mu.Lock()
	defer g.mu.Unlock()
	anyWaits := false
	for _, f := range g.mu.flows {
		anyWaits = anyWaits || f.lacks != figures.LacksNothing
	}
	if !anyWaits {
		return nil
	}
	byGroup, seen := make(map[entry.GroupID][]entry.QueueID), make(map[Source]bool)
	for _, f := range g.mu.flows {
		for t := range f.targets {
			if !seen[t] {
				seen[t] = true
				byGroup[t.Group] = append(byGroup[t.Group], t.Queue)
			}
		}
	}
	return byGroup
}

func (g *Gate) counted(group entry.GroupID, queues []entry.QueueID, lengths []int) {
	byQueue := make(map[Source]int, len(queues))
	for i, q := range queues {
		byQueue[Source{group, q}] = lengths[i]
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, f := range g.mu.flows {
		isExact := f.underway == 0 && g.mu.round >= f.exactFrom // See Gate.Underway.
		for key, t := range f.targets {
			if length, isCounted := byQueue[key]; isCounted && (isExact || t.lowest == uncounted) {
				g.mu.unconsumed += f.counted(t, length)
			}
		}
	}
}

// endRound returns the sources that no longer wait, and the callbacks of those that should ask again. At the end of
// the last alarm it forgets all flows.
func (g *Gate) endRound(isOver bool) (changed []Source, retries []func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.round++
	for from, f := range g.mu.flows {
		if f.lacks != figures.LacksNothing && (isOver || g.mu.round-f.refusedAt > waitRounds) {
			f.lacks = figures.LacksNothing
			changed = append(changed, from)
		}
		if isOver || g.hasAllowance(f) || g.mu.round%retryRounds == 0 {
			retries = append(retries, f.waiting...)
			f.waiting = nil
		}
	}
	if isOver {
		g.mu.flows, g.mu.unconsumed = make(map[Source]*flow), 0
		g.hasFlows.Store(false)
	}
	return changed, retries
}
