package registry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// rescueBytes is the approximate size of a submission with a remnant's messages.
const rescueBytes = 256 << 10

// remnants owns the removal of the parts of queues that moves have left in other groups than their homes.
//
// The home usually has a remnant's messages. After a recovery it may lack them: it had no surviving replica, or the
// topology is older than the groups. The messages then go to the end of the queue first. The remnant gives each one up
// once the home has stored it, so a failure in between repeats a few, and loses none.
type remnants struct {
	logger   *slog.Logger
	topology Topology
	gateways *base.Table[entry.GroupID, *gateway.Client]
	room     *room.Gate
	busy     sync.Map // has the queues whose remnants a goroutine is removing
}

// remove reports whether it has removed a remnant from group g. If not, a later call goes on.
func (rs *remnants) remove(ctx context.Context, g *queuegroup.Group, q *presentQueue) bool {
	if _, isBusy := rs.busy.LoadOrStore(q.info.ID, nil); isBusy {
		return false
	}
	defer rs.busy.Delete(q.info.ID)
	r := remnant{remnants: rs, group: g, record: q.record, info: *q.info}
	if err := r.remove(ctx); err != nil {
		rs.logger.Warn("a group keeps a part of a queue that another group has, and tries again",
			"queue", q.record.Name, "vhost", q.record.Vhost, "group", g.ID(), "err", err)
		return false
	}
	rs.logger.Info("removed what was left of a queue that another group has", "id", q.info.ID, "group", g.ID())
	return true
}

// remnant is the removal of one remnant.
type remnant struct {
	*remnants
	group  *queuegroup.Group
	record *topology.Queue
	info   queue.Info
}

func (r *remnant) remove(ctx context.Context) error {
	if r.info.Messages+r.info.Delayed > 0 {
		if err := r.secureMessages(ctx); err != nil {
			return err
		}
	}
	// The group ignores the op if the remnant has got a message or a higher epoch meanwhile.
	return r.submitHere(ctx, queue.AppendVacate(raftgroup.TakeOps(), r.info.ID, max(r.record.Epoch, r.info.Epoch)))
}

// secureMessages returns nil once the remnant is frozen, and the queue's home has its messages.
func (r *remnant) secureMessages(ctx context.Context) error {
	if !r.info.Frozen { // The group has missed a move, whose hold had at least the next epoch.
		r.info.Epoch++
		if err := r.submitHere(ctx, queue.AppendFreeze(raftgroup.TakeOps(), r.info.ID, r.info.Epoch)); err != nil {
			return err
		}
	}
	if isSuperseded, err := r.isSuperseded(ctx); isSuperseded || err != nil {
		return err
	}
	return r.rescue(ctx)
}

// isSuperseded reports whether the queue's home has got the messages of the frozen remnant.
func (r *remnant) isSuperseded(ctx context.Context) (bool, error) {
	if r.info.Arriving { // It has never been served. A later epoch shows that its move was cancelled.
		return r.record.Epoch > r.info.Epoch, nil
	}
	home := r.gateways.Get(r.record.Group)
	if home == nil {
		return false, fmt.Errorf("no gateway to group %d", r.record.Group)
	}
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	counts, err := home.Here.Count(ctx, r.info.ID)
	if err != nil {
		return false, err
	}
	return counts.Number >= r.info.Epoch, nil
}

// rescue passes all messages to the queue's home.
func (r *remnant) rescue(ctx context.Context) error {
	var level uint64
	r.topology.View(func(s *topology.State) { level = s.FormatLevel() })
	if level < topology.LimitRuleLevel {
		return errors.New("the messages wait until the upgrade is finished")
	}
	backlog, err := r.group.Moves.Backlog(ctx, r.info.ID, r.info.Epoch)
	if err != nil {
		return err
	}
	r.logger.Warn("a queue gets back the messages that another group has kept",
		"queue", r.record.Name, "vhost", r.record.Vhost, "group", r.group.ID(), "messages", backlog.Messages())
	for {
		ops, ids, err := r.read(backlog)
		if err != nil || len(ids) == 0 {
			return err
		}
		if err := r.store(ctx, ops); err != nil {
			return err
		}
		// If the queue has come back to this group meanwhile, the ids name other messages.
		removal := queue.AppendInEpoch(raftgroup.TakeOps(), r.info.ID, r.info.Epoch)
		if err := r.submitHere(ctx, queue.AppendSettle(removal, r.info.ID, ids)); err != nil {
			return err
		}
	}
}

// read returns the ops that enqueue the next messages, and the ids that those have in the remnant.
func (r *remnant) read(backlog *queue.Backlog) (ops []byte, ids []entry.Range, err error) {
	ops = raftgroup.TakeOps()
	for m := new(queue.Backlogged); len(ops) < rescueBytes && backlog.Next(m); {
		content, err := r.group.Moves.Content(m.Ref)
		if err != nil {
			return nil, nil, fmt.Errorf("message %d can't be read: %w", backlog.LastID(), err)
		}
		ops = appendRescued(ops, m, queue.Annotated(content, m.Annotations))
		ids = entry.AppendID(ids, backlog.LastID())
	}
	return ops, ids, nil
}

// appendRescued appends the op that enqueues a message with its state, whatever the queue's length limit.
func appendRescued(ops []byte, m *queue.Backlogged, content entry.Content) []byte {
	m.Redelivered = true // The home may have delivered it before the recovery.
	ops = queue.AppendRestored(queue.AppendRetryState(ops, m.Retry), m)
	ops = queue.AppendLimitRule(ops, queue.ExceedIfFull)
	if m.Delayed {
		ops = queue.AppendDelay(ops, queue.Delay{For: m.DueIn})
	}
	ops = queueargs.AppendPriority(ops, content.Properties)
	encoded, to := content.Append(nil), []entry.QueueID{m.Queue}
	if m.Expires {
		return append(queue.AppendEnqueueExpiring(ops, m.Left, to, len(encoded)), encoded...)
	}
	return append(queue.AppendEnqueue(ops, to, len(encoded)), encoded...)
}

// store submits messages to the queue, and follows it if it moves.
func (r *remnant) store(ctx context.Context, ops []byte) error {
	copied := room.Message{From: room.Source{Group: r.group.ID()}, To: []*topology.Queue{r.record}}
	if lacks := r.room.Obstacle(&copied); lacks != figures.LacksNothing {
		return fmt.Errorf("a broker of group %d is low on %s", r.record.Group, lacks)
	}
	return r.submit(ctx, r.record.Group, &gateway.Submission{Ops: ops})
}

// submitHere submits ops to the remnant's own group.
func (r *remnant) submitHere(ctx context.Context, ops []byte) error {
	return r.submit(ctx, r.group.ID(), &gateway.Submission{Ops: ops, Here: true})
}

// submit fails if an op has a result, which only a refused one has.
func (r *remnant) submit(ctx context.Context, g entry.GroupID, s *gateway.Submission) error {
	to := r.gateways.Get(g)
	if to == nil {
		return fmt.Errorf("no gateway to group %d", g)
	}
	ctx, cancel := context.WithTimeout(ctx, gateway.CallTimeout)
	defer cancel()
	o, err := to.Await(ctx, s)
	if err == nil && len(o.Ops) > 0 {
		return fmt.Errorf("group %d has answered %q", g, o.Ops[0].Code)
	}
	return err
}
