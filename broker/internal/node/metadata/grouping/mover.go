package grouping

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// leaderCheck is how often a broker checks whether it has become responsible for a move that is under way.
	leaderCheck = 100 * time.Millisecond
	// maxCopying is how many queues a broker copies at once.
	maxCopying = 4
)

// Bodies reads the contents of messages, for one goroutine.
type Bodies interface {
	// Content returns a message, which is valid until the next call.
	Content(entry.GroupID, entry.Ref) (entry.Content, error)
	// Session returns the entry.Identity.Session of a message.
	Session(entry.GroupID, entry.Ref) (entry.SessionID, error)
}

// Mover owns the steps of the moves whose groups this broker leads. Set all its exported fields.
type Mover struct {
	*Relocator
	Groups *base.Table[entry.GroupID, *queuegroup.Group]
	Bodies func(context.Context) Bodies

	copying chan struct{} // a semaphore for maxCopying
	jobs    sync.Map      // has the queues for which a goroutine runs
}

// Run starts a goroutine for each move whose next step belongs to this broker. It ends those goroutines and returns
// when ctx or the topology's loop ends. The loop may end long before ctx does, as after a failure of the disk.
func (m *Mover) Run(ctx context.Context) {
	m.copying = make(chan struct{}, maxCopying)
	var jobs sync.WaitGroup
	defer jobs.Wait()
	ctx, endJobs := context.WithCancel(ctx)
	defer endJobs()
	isAnyMoving := func(s *topology.State) bool { return len(s.Registry().Relocating()) > 0 }
	for ctx.Err() == nil && m.Topology.Await(ctx, isAnyMoving) == nil { // Await ignores ctx while a queue moves.
		var moving []*topology.Queue
		var seen uint64
		m.Topology.View(func(s *topology.State) { moving, seen = s.Registry().Relocating(), s.Applied() })
		for _, q := range moving {
			if !m.isResponsibleFor(q) {
				continue
			}
			// A broker that leads both groups has a job for each, so that the second needn't wait for the first to end.
			key := job{q.ID, q.Move.HandedOver}
			if _, isRunning := m.jobs.LoadOrStore(key, nil); !isRunning {
				jobs.Go(func() {
					defer m.jobs.Delete(key)
					m.advance(ctx, q)
				})
			}
		}
		waiting, cancel := context.WithTimeout(ctx, leaderCheck)
		err := m.Topology.Await(waiting, func(s *topology.State) bool { return s.Applied() != seen })
		cancel()
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return
		}
	}
}

type job struct {
	queue      entry.QueueID
	handedOver bool
}

// isResponsibleFor reports whether this broker leads the group that takes a move's next step.
func (m *Mover) isResponsibleFor(q *topology.Queue) bool {
	group := q.Group
	if q.Move.HandedOver {
		group = q.Move.To
	}
	return q.Move.To != 0 && m.Gateways.Get(group).IsLocal() && m.Groups.Get(group) != nil
}

// advance takes this broker's steps of a move. After an error, Run calls it again if the move is still under way.
func (m *Mover) advance(ctx context.Context, q *topology.Queue) {
	var err error
	switch {
	case q.Move.HandedOver:
		err = m.finish(ctx, q)
	case q.Next != 0: // An earlier leader has left this hold.
		_, err = m.cancelHold(holdOf(q))
	default:
		err = m.move(ctx, q)
	}
	if err != nil && ctx.Err() == nil {
		m.Logger.Debug("a step of a queue's move has failed", "queue", q.Name, "vhost", q.Vhost, "err", err)
		// Run's next pass may come at once, so the job pauses. The pause ends between two of Run's regular passes. If it
		// ended together with one, chance would decide whether that pass finds the job still running.
		_ = base.Sleep(ctx, leaderCheck/2)
	}
}

// move copies a queue and hands it over, or gives the move up.
func (m *Mover) move(ctx context.Context, q *topology.Queue) error {
	select {
	case m.copying <- struct{}{}:
		defer func() { <-m.copying }()
	case <-ctx.Done():
		return ctx.Err()
	}
	from := m.Groups.Get(q.Group)
	if from == nil {
		return raftgroup.ErrNotLeader
	}
	// Only the leader gets an answer. A deposed one must not take the copying away from its successor.
	if _, err := from.Moves.IDs(ctx, q.ID); hasLostLead(ctx, err) {
		return err
	}
	// An earlier attempt may have left contents in the new group. A new epoch replaces them.
	epoch, err := m.setMove(ctx, q.ID, q.Epoch, q.Move)
	if err != nil {
		return err
	}
	c := &copier{Mover: m, queue: q, epoch: epoch, from: from, to: m.Gateways.Get(q.Move.To), bodies: m.Bodies(ctx)}
	defer c.discard()
	if err = c.catchUp(ctx); err == nil {
		epoch, err = c.handOver(ctx)
	}
	if err == nil || hasLostLead(ctx, err) || epoch == 0 {
		return err
	}
	return m.giveUp(ctx, q, epoch, err)
}

// hasLostLead reports whether a step has failed because another broker must go on with the move.
func hasLostLead(ctx context.Context, err error) bool {
	return errors.Is(err, raftgroup.ErrNotLeader) || errors.Is(err, raftgroup.ErrStopping) || ctx.Err() != nil
}

// giveUp ends a move, and records why. REQUIRES: the queue is not held in the given epoch.
func (m *Mover) giveUp(ctx context.Context, q *topology.Queue, epoch uint64, why error) error {
	if errors.Is(why, queue.ErrNoQueue) { // A deletion reaches the group before the topology. That is no failure.
		_, err := m.setMove(ctx, q.ID, epoch, topology.Move{})
		return err
	}
	if errors.Is(why, context.DeadlineExceeded) {
		why = errSlow
	}
	if _, err := m.setMove(ctx, q.ID, epoch, topology.Move{Failure: why.Error()}); err != nil {
		return err
	}
	m.Logger.Warn("a queue stays in its group, because its move was given up",
		"queue", q.Name, "vhost", q.Vhost, "group", q.Group, "to", q.Move.To, "err", why)
	return nil
}

// submitStep submits ops that have a result only if the group refuses them.
func submitStep(ctx context.Context, to *gateway.Client, s *gateway.Submission, refusal error) error {
	s.NoTimeout, s.Here = true, true
	o, err := to.Await(ctx, s)
	if err == nil && len(o.Ops) > 0 {
		return refusal
	}
	return err
}
