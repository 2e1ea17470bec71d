package survivor

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// The logs of a promoted standby end at different times, and lack their latest removals. So they may disagree about a
// queue. This file gives each queue one group, its home, and brings all its messages there:
//
//	the topology                     the groups        the result
//	has the queue                    lack it           it is created, empty
//	has it                           have it           the newest complete part becomes its home, and gets the others
//	has deleted it after the cut     have messages     it is registered again, without bindings
//	doesn't know it                  have new messages it is registered, with the arguments that its group knows
//	has another queue of that name   have messages     the other queue gets them
//
// The Reconciler later removes the queues that are still unregistered. A relocation of release 0.6.0 that was already
// carrying messages at the cut is left to package upgrade, which keeps the order of those messages.

// part is what one group has of a queue.
type part struct {
	group *inheritedGroup
	info  queue.Info
}

func (p part) hasMessages() bool {
	stream, _ := p.group.state.Streams().Info(p.info.ID, "")
	return p.info.Messages+p.info.Delayed > 0 || stream.Messages() > 0
}

func (p part) hasGrown() bool { return p.group.tail.HasGrown(p.info.ID) }

// homes decides where each queue lives.
type homes struct {
	known  *inheritedTopology
	groups []*inheritedGroup // ordered by id, from 1 on
	logger *slog.Logger
	// strays maps each group to its parts that lie outside their homes, and each of those to the queue that gets it.
	strays map[entry.GroupID]map[entry.QueueID]target
}

// target is a queue in its home.
type target struct {
	group *inheritedGroup
	queue entry.QueueID
}

// settleQueues makes the topology and the groups agree.
func settleQueues(known *inheritedTopology, groups []*inheritedGroup, logger *slog.Logger) error {
	h := &homes{known, groups, logger, map[entry.GroupID]map[entry.QueueID]target{}}
	parts := map[entry.QueueID][]part{}
	for _, g := range groups {
		h.strays[g.id] = map[entry.QueueID]target{}
		for _, info := range g.state.Infos() {
			id := g.tail.QueueOf(info.ID)
			parts[id] = append(parts[id], part{g, info})
			// An epoch is an index of the topology's log, and a group refuses a relocation with an earlier one.
			known.at.Index = max(known.at.Index, info.Epoch)
		}
	}
	for _, q := range known.state.Registry().All() {
		if err := h.settle(q, parts[q.ID]); err != nil {
			return fmt.Errorf("queue %q in vhost %q: %w", q.Name, q.Vhost, err)
		}
		delete(parts, q.ID)
	}
	for _, unregistered := range base.InKeyOrder(parts) {
		h.revive(unregistered)
	}
	for _, g := range groups {
		if err := gather(g, h.strays[g.id]); err != nil {
			return fmt.Errorf("group %d: %w", g.id, err)
		}
	}
	return nil
}

// settle gives a registered queue its home.
func (h *homes) settle(q *topology.Queue, parts []part) error {
	if len(parts) == 0 {
		g := h.groups[min(int(q.Group), len(h.groups))-1] // The queue's group may be so new that the standby lacks it.
		h.known.state.Settle(q, g.id)
		err := g.apply(batchOf(0, queue.AppendCreate(nil, q.ID, queueargs.Defaults{}.Settings(q))))
		jumpStreams(h.known.state, g.state, q.ID) // An empty stream has no files to change.
		return err
	}
	if h.mayResume(q, parts) {
		return nil
	}
	home := newestComplete(parts).group
	h.known.state.Settle(q, home.id)
	h.unite(parts, target{home, q.ID})
	return nil
}

// mayResume reports whether a queue's relocation can go on. It must have reached the same step at the cut, and the
// former group must have got no message since, because the new group recognizes its messages by their ids.
func (h *homes) mayResume(q *topology.Queue, parts []part) bool {
	before := h.known.atCut.QueueByID(q.ID)
	if q.Former == 0 || before == nil || before.Home() != q.Home() || before.Epoch != q.Epoch {
		return false
	}
	isOutOfStep := func(p part) bool {
		return !q.Has(p.group.id) || p.info.Epoch != q.Epoch || (p.group.id == q.Former && p.hasGrown())
	}
	return len(parts) == 2 && !slices.ContainsFunc(parts, isOutOfStep)
}

// newestComplete returns the latest part that waits for no older messages. The others are appended to it, so each
// message still has its first copy in order.
func newestComplete(parts []part) part {
	return slices.MaxFunc(parts, func(a, b part) int {
		if a.info.Arriving != b.info.Arriving {
			if a.info.Arriving {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.info.Number, b.info.Number) // That is the epoch of the part's arrival, or 0.
	})
}

// unite plans to bring all parts of a queue to a target, which may be one of them.
func (h *homes) unite(parts []part, to target) {
	for _, p := range parts {
		if (target{p.group, p.info.ID}) == to {
			p.group.tail.EndRelocation(p.info.ID)
		} else {
			h.strays[p.group.id][p.info.ID] = to
		}
	}
}

// revive finds a queue for the messages of one that the topology lacks, unless its deletion counts.
func (h *homes) revive(parts []part) {
	home := newestComplete(parts)
	home.info.ID = home.group.tail.QueueOf(home.info.ID)
	q := h.known.deleted[home.info.ID]
	if q == nil && slices.ContainsFunc(parts, part.hasGrown) {
		q = queueargs.RecordOf(home.info.ID, home.info.Settings)
	}
	if q == nil || !q.MayRevive() || !slices.ContainsFunc(parts, part.hasMessages) {
		return
	}
	state := h.known.state
	successor := state.Queue(q.Vhost, q.Name)
	if successor != nil && !successor.IsStream() && !q.IsStream() {
		h.logger.Warn("a queue gets the messages of an earlier queue of its name", "queue", q.Name, "vhost", q.Vhost)
		h.unite(parts, target{h.groups[successor.Group-1], successor.ID})
		return
	}
	renamed := *q
	for state.Queue(renamed.Vhost, renamed.Name) != nil { // A stream can neither give nor take messages.
		renamed.Name = fmt.Sprintf("%.200s.%x", q.Name, base.RandomID())
	}
	state.Revive(&renamed, home.group.id)
	h.unite(parts, target{home.group, q.ID})
	h.logger.Warn("a queue is declared for the sake of its messages: check its arguments and bindings", "queue", renamed.Name, "vhost", q.Vhost)
}
