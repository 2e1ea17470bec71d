package backlog

import (
	"context"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/republish"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// copyRetry is the pause after a failed attempt of KeepCopying.
const copyRetry = 200 * time.Millisecond

// CopyToMissed gives messages to the queues that were bound while they were on their way into a history: see
// topology.Entrant. It works on any broker, and in a cluster it costs a round trip.
// REQUIRES: the history's group has committed the messages.
func (s *Store) CopyToMissed(ctx context.Context, entrants []topology.Entrant) error {
	if s.Metadata.MayLag() {
		select {
		case <-s.Metadata.BeginProof().Done():
		case <-ctx.Done():
			return fmt.Errorf("looking for the new bindings of a recent history: %w", ctx.Err())
		}
	}
	p, refused := republish.New(republish.Config{Gateways: s.Gateways, Window: 1}), 0
	count := func(result queue.OpResult) {
		if result.Code == queue.Full {
			refused++
		}
	}
	for i := range entrants {
		s.addCopies(p, &entrants[i], count)
		if p.Pending() >= replayBytes && p.Flush(ctx) != nil {
			break // The next Flush returns the error again.
		}
	}
	if err := p.Flush(ctx); err != nil {
		return fmt.Errorf("copying messages to the new bindings of a recent history: %w", err)
	}
	if refused > 0 {
		s.Logger.Warn("a full queue refused messages of a recent history", "messages", refused)
	}
	return nil
}

// addCopies adds an op to p for each group in which the entrant has missed queues.
func (s *Store) addCopies(p *republish.Publisher, e *topology.Entrant, onResult func(queue.OpResult)) {
	var missed []*topology.Queue
	var passed []topology.Deduplicated
	var all int
	s.Metadata.View(func(state *topology.State) { missed, all = e.Missed(state, &passed) })
	appendOp := func(ops []byte, to []entry.QueueID) []byte {
		if len(passed) > 0 {
			ops = append(ops, queueargs.DeduplicatedOp(passed, all)...)
		}
		return e.AppendOp(ops, to)
	}
	byGroup := make(map[entry.GroupID][]*topology.Queue)
	for _, q := range missed {
		byGroup[q.Group] = append(byGroup[q.Group], q)
	}
	for _, queues := range byGroup {
		p.Add(queues, appendOp, onResult)
	}
}

// KeepCopying repeats CopyToMissed in the background, for messages that no client would send again. The callback gets an
// error only if the broker stops first.
func (s *Store) KeepCopying(entrants []topology.Entrant, done func(error)) {
	copyAll := func() {
		for s.CopyToMissed(s.Context, entrants) != nil {
			if err := base.Sleep(s.Context, copyRetry); err != nil {
				done(err)
				return
			}
		}
		done(nil)
	}
	if !s.Spawn(copyAll) {
		done(raftgroup.ErrStopping)
	}
}
