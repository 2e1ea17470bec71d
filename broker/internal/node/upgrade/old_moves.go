package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Up to release 0.6.0, a moving queue switched its group first, and its messages followed. Its record then names the
// group that still has messages as Former. This file ends such a move:
//
//	by                          in the former group   in the new group          in the topology
//	the former group's leader   Depart
//	                                                  Relocated, for a batch
//	                            Settle that batch
//	                                                  Arrived, DelayedArrived
//	any broker                  Vacate, if empty
//	                                                  Arrived, DelayedArrived
//	                                                                            the move ends
//
// Every op may be repeated: the new group ignores a message that it has. Every op names the move's epoch, so the groups
// refuse those of a paused broker once the queue has moved on. No client uses the former group, because the brokers
// that knew it as the queue's home have all stopped.
//
// A leader of release 0.7.0 copies the messages with the same ops, so the two releases may take turns.
//
// A move that had not switched groups yet needs no step, because grouping.OverdueHolds cancels it.

const (
	// patience is how long the start waits for moves that make no progress. A group may lack its majority, and the
	// other groups' clients must not wait for it.
	patience = 10 * time.Second
	// A batch has at most batchMessages messages, and ends once it has batchBytes.
	batchMessages = 4096
	batchBytes    = 1 << 20
)

// backoff bounds the pause between two attempts that make no progress.
var backoff = base.Backoff{Min: 10 * time.Millisecond, Max: 5 * time.Second}

// finishMoves waits until the moves have ended, or have stalled. In that case they go on in the background.
func finishMoves(ctx context.Context, b *Broker) error {
	f := &finisher{Broker: b, progress: make(chan struct{}, 1), left: make(map[entry.QueueID]uint64)}
	if len(f.unfinished()) == 0 {
		return nil
	}
	ended := make(chan struct{})
	b.Spawn(func() {
		if f.run(b.Context) == nil {
			close(ended)
		}
	})
	for {
		select {
		case <-ended:
			return nil
		case <-f.progress:
		case <-time.After(patience):
			for _, q := range f.unfinished() {
				b.Logger.Warn("starting although a queue lacks messages that are still in its former group: they follow once both groups work",
					"queue", q.Name, "vhost", q.Vhost, "from", q.Former, "to", q.Group)
			}
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// finisher owns this broker's attempts to end the moves.
type finisher struct {
	*Broker
	progress chan struct{}            // signals that a move has come further, at this broker or another
	left     map[entry.QueueID]uint64 // the latest count of each queue's messages in its former group
	pause    time.Duration
}

func (f *finisher) unfinished() (queues []*topology.Queue) {
	f.Topology.View(func(s *topology.State) { queues = s.Registry().Relocating() })
	return slices.DeleteFunc(queues, func(q *topology.Queue) bool { return q.Former == 0 })
}

// run returns nil once all moves have ended. It fails only if ctx ends.
func (f *finisher) run(ctx context.Context) error {
	for {
		for _, q := range f.unfinished() {
			m := &oldMove{finisher: f, queue: q, from: f.Gateways.Get(q.Former), to: f.Gateways.Get(q.Group)}
			if err := m.advance(ctx); err != nil && ctx.Err() == nil {
				f.Logger.Debug("a queue's move can't end yet", "queue", q.Name, "vhost", q.Vhost, "err", err)
			}
		}
		if len(f.unfinished()) == 0 {
			return nil
		}
		f.pause = backoff.After(f.pause)
		if err := base.Sleep(ctx, f.pause); err != nil {
			return err
		}
	}
}

func (f *finisher) noteProgress() {
	f.pause = 0
	select {
	case f.progress <- struct{}{}:
	default:
	}
}

// oldMove is one attempt to end a move.
type oldMove struct {
	*finisher
	queue    *topology.Queue
	from, to *gateway.Client
}

// advance takes all steps that this broker can take now.
func (m *oldMove) advance(ctx context.Context) error {
	if m.from == nil || m.to == nil {
		return errors.New("this broker doesn't know one of the groups yet")
	}
	home, err := m.count(ctx, m.to)
	if err != nil {
		return err
	}
	// The new group has lost the queue, and has got an empty one in its place. That one would ignore the messages.
	// Once the move has ended, registry.Reconciler appends them to it.
	if home.Number == 0 {
		return m.end(ctx)
	}
	switch err := m.vacate(ctx); {
	case err == nil: // The former group still has the queue.
		return nil
	case !errors.Is(err, queue.ErrNoQueue):
		return err
	}
	if err := m.announce(ctx); err != nil {
		return err
	}
	return m.end(ctx)
}

// vacate tries to take the queue out of its former group. It returns queue.ErrNoQueue once the queue is gone there.
func (m *oldMove) vacate(ctx context.Context) error {
	former, err := m.count(ctx, m.from)
	if err != nil {
		return err
	}
	if former.Messages() != m.left[m.queue.ID] {
		m.left[m.queue.ID] = former.Messages()
		m.noteProgress()
	}
	if g := m.Groups.Get(m.queue.Former); g != nil && m.from.IsLocal() {
		if err := m.copyAll(ctx, g, former.Number); err != nil {
			return err
		}
	} else if former.Messages() > 0 {
		return nil
	}
	// The group ignores this op while it has a message, such as a dead letter that waits for its target.
	if err := m.submit(ctx, m.from, queue.AppendVacate(raftgroup.TakeOps(), m.queue.ID, m.queue.Epoch)); err != nil {
		return err
	}
	_, err = m.count(ctx, m.from)
	return err
}

// copyAll brings the messages to the new group. The number is the queue's Info.Number in its former group g.
func (m *oldMove) copyAll(ctx context.Context, g *queuegroup.Group, number uint64) error {
	if err := m.submit(ctx, m.from, queue.AppendDepart(m.takeOps(), m.queue.ID, number)); err != nil {
		return err
	}
	// One reading of the clocks serves all delayed messages, so that their due times keep their order.
	brief, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	ahead, err := m.to.Here.Ahead(brief, m.from.Here.Time)
	if err != nil {
		return err
	}
	bodies := m.Bodies(ctx)
	defer bodies.Release()
	for {
		list, err := g.Moves.Leftovers(ctx, m.queue.ID, m.queue.Epoch, batchMessages)
		if err != nil {
			return err
		}
		if len(list) == 0 {
			return m.announce(ctx)
		}
		if err := m.copyBatch(ctx, bodies, list, ahead); err != nil {
			return err
		}
		m.noteProgress()
	}
}

// copyBatch stores the first messages of a list in the new group, and only then removes them from the former one.
func (m *oldMove) copyBatch(ctx context.Context, bodies Bodies, list []queue.Leftover, ahead int64) error {
	ops, ids := m.takeOps(), []entry.Range(nil)
	for i := 0; i < len(list) && len(ops) < batchBytes; i++ {
		content, err := m.read(bodies, &list[i])
		if err != nil {
			return fmt.Errorf("message %d can't be read: %w", list[i].ID, err)
		}
		ops, ids = appendLeftover(ops, m.queue.ID, &list[i], &content, ahead), entry.AppendID(ids, list[i].ID)
	}
	// The batch is urgent, because an alarm may end only when consumers get these messages.
	batch := room.Message{
		From: room.Source{Group: m.queue.Former, Queue: m.queue.ID}, To: []*topology.Queue{m.queue},
		OldSize: len(ops), NewSize: len(ops), IsUrgent: true,
	}
	if !m.Room.Admit(ctx, &batch) {
		return fmt.Errorf("the disk of a broker of group %d is nearly full", m.queue.Group)
	}
	if err := m.submit(ctx, m.to, ops); err != nil {
		return err
	}
	return m.submit(ctx, m.from, queue.AppendSettle(m.takeOps(), m.queue.ID, ids))
}

// read returns a message's content. A link may have passed on a delivered message already, so such a message gets its
// origin, by which the link's destination recognizes it.
func (m *oldMove) read(bodies Bodies, l *queue.Leftover) (content entry.Content, err error) {
	var session entry.SessionID
	if l.Redelivered && m.queue.Epoch != 0 {
		if session, err = bodies.Session(m.queue.Former, l.Ref); err != nil {
			return content, err
		}
	}
	if content, err = bodies.Content(m.queue.Former, l.Ref); err != nil {
		return content, err
	}
	if session != 0 && content.Origin == (entry.Origin{}) {
		content.Origin = entry.Origin{Group: m.queue.Former, Session: session}
	}
	return queue.Annotated(content, l.Annotations), nil
}

// appendLeftover appends the ops that enqueue a message in its new group, whose clock is ahead by so many milliseconds.
func appendLeftover(ops []byte, q entry.QueueID, l *queue.Leftover, c *entry.Content, ahead int64) []byte {
	ops = queue.AppendRelocated(queue.AppendRetryState(ops, l.Retry), l.ID, l.Deliveries, l.Redelivered)
	if l.ID >= queue.FirstDelayed {
		ops = queue.AppendStampedDueTime(ops, l.Due/int64(time.Millisecond)+ahead, queueargs.StoredStamp(c.Properties))
	}
	ops = queueargs.AppendPriority(ops, c.Properties)
	properties := entry.WithOrigin(c.Field(), c.Origin)
	size, to := entry.ContentSize(len(c.Exchange), len(c.RoutingKey), len(properties), len(c.Body)), []entry.QueueID{q}
	if l.Expires {
		ops = queue.AppendEnqueueExpiring(ops, l.Lifetime, to, size)
	} else {
		ops = queue.AppendEnqueue(ops, to, size)
	}
	return append(entry.AppendContentHead(ops, c.Exchange, c.RoutingKey, properties), c.Body...)
}

// announce tells the new group that it has all messages. It then also delivers those that were published after the switch.
func (m *oldMove) announce(ctx context.Context) error {
	ops := queue.AppendArrived(m.takeOps(), m.queue.ID)
	return m.submit(ctx, m.to, queue.AppendDelayedArrived(ops, m.queue.ID))
}

// end records that the queue has one group. The topology refuses the op if another broker has come first.
func (m *oldMove) end(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	q := m.queue
	step := topology.AppendRelocationStep(raftgroup.TakeOps(), q.ID, q.Epoch, q.Home(), topology.Home{Group: q.Group})
	o, err := m.Topology.Commit(ctx, step)
	if err != nil || len(o.Topology) == 0 || o.Topology[0].Code != topology.OK {
		return err
	}
	m.noteProgress()
	m.Logger.Info("a queue has moved", "queue", q.Name, "vhost", q.Vhost, "from", q.Former, "to", q.Group)
	return nil
}

func (m *oldMove) count(ctx context.Context, in *gateway.Client) (groupmsg.QueueCounts, error) {
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	return in.Here.Count(ctx, m.queue.ID)
}

// takeOps begins a submission that a group skips unless it has the queue in the move's epoch.
func (m *oldMove) takeOps() []byte {
	return queue.AppendInEpoch(raftgroup.TakeOps(), m.queue.ID, m.queue.Epoch)
}

// submit waits until a majority has stored the ops, whatever the queue's ack quorum. Only a refused op has a result.
func (m *oldMove) submit(ctx context.Context, to *gateway.Client, ops []byte) error {
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	o, err := to.Await(ctx, &gateway.Submission{Ops: ops, Quorum: replicate.QuorumMajority, Here: true})
	if err != nil {
		return err
	}
	if len(o.Ops) > 0 {
		return queuegroup.ErrOtherEpoch
	}
	m.Logger.Debug("a group has stored a step of a queue's move", "queue", m.queue.Name, "vhost", m.queue.Vhost)
	return nil
}
