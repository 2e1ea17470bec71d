package queuegroup

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This file is a group's part in relocating a queue between groups: see package relocation.
// The carrier is the consumer that takes the queue's messages to its new group.

// adoptBytes is the size from which a reply to MsgAdopt takes no further queue. The ops become one
// entry, which the publishers of all its queues wait for, and deduplication keys make the ops large.
const adoptBytes = 1 << 20

var errSealed = errors.New("the queue is moving to another group: try again")

func (g *Group) serveAdopt(m *gateway.Message, reply func(*gateway.Message)) {
	reply(gateway.NewAdoptReply(g.adoptOps(m)))
}

// adoptOps returns the ops that let another group take over queues. It also returns the queues that
// it leaves out, because they no longer exist, don't fit, or can't move now.
func (g *Group) adoptOps(m *gateway.Message) (ops []byte, missing []entry.QueueID) {
	appendOp, number := g.state.AppendAdopt, m.AdoptNumber()
	if m.IsTakeOver() {
		appendOp = g.state.AppendTakeOver
	}
	ops = raftgroup.TakeOps()
	for _, q := range m.Queues() {
		taken := len(ops) < adoptBytes
		if taken {
			ops, taken = appendOp(ops, q, number)
		}
		if !taken {
			missing = append(missing, q)
			continue
		}
		ops = g.state.AppendWindows(ops, q, number, g.time())
	}
	return ops, missing
}

// expiries returns the messages' remaining times to live, for the reply to MsgExpiries. Each value is
// the time in milliseconds plus 1; 0 means no expiry. It also returns the messages' retry states.
func (g *Group) expiries(q entry.QueueID, ranges []entry.Range) (left []uint64, retries []queue.RetryState) {
	now := g.time()
	for _, r := range ranges {
		for id := r.First; id <= r.Last; id++ {
			n := uint64(0)
			if at, expires := g.state.Expiry(q, id); expires {
				n = uint64((max(time.Duration(at-now), 0)+time.Millisecond-1)/time.Millisecond) + 1
			}
			left, retries = append(left, n), append(retries, g.state.RetryState(q, id, now))
		}
	}
	return left, retries
}

// isElsewhere reports whether the queue belongs to another group. The local topology may lag. But
// if the queue was relocated to this group, even a lagging topology names this group as the queue's
// destination (the field Next).
func (g *Group) isElsewhere(id entry.QueueID) (elsewhere bool) {
	g.config.Metadata.View(func(s *topology.State) {
		q := s.QueueByID(id)
		elsewhere = q != nil && q.Group != g.config.ID && q.Next != g.config.ID
	})
	return elsewhere
}

// isLeaving reports whether a consumer must follow its queue to another group.
func (g *Group) isLeaving(c *consumer) bool {
	_, departing := g.departing[c.Queue]
	return c.Priority != gateway.RelocationPriority && (departing || g.isElsewhere(c.Queue))
}

// attachOrFollow is like attachOrResume, with one exception. The carrier usually consumes
// exclusively, so it may block a consumer whose broker or connection has not yet followed the queue
// to its new group. If only the carrier blocks the consumer, attachOrFollow accepts the consumer
// but marks it as expelled: it gets no deliveries (see expel).
func (g *Group) attachOrFollow(s *sessionChannels, m *gateway.Message) error {
	spec := m.Consumer
	err := g.attachOrResume(s, m)
	if !errors.Is(err, queue.ErrExclusiveUse) || spec.Priority == gateway.RelocationPriority || !g.hasCarrier(spec.Queue) {
		return err
	}
	if g.consumers.byID[spec.ID] == nil {
		g.departing[spec.Queue] = struct{}{}
		g.consumers.add(&consumer{
			Consumer: spec, session: s, traffic: g.trafficOf(spec.Queue), detached: true, expelled: true,
		})
		g.restoreUnacked(s, 0, spec.Channel, spec.Queue, m.Ranges) // The consumer's channel keeps the unacked messages.
	}
	return nil
}

func (g *Group) hasCarrier(q entry.QueueID) bool {
	for _, c := range g.consumers.byID {
		if c.Queue == q && c.Priority == gateway.RelocationPriority {
			return true
		}
	}
	return false
}

// expel stops deliveries to all of a queue's consumers except the carrier. Each of these consumers
// is detached later by its connection.
func (g *Group) expel(q entry.QueueID) {
	if info, _ := g.state.Queue(q); info.Epoch != 0 && !info.Sealed {
		return // The request belongs to an earlier relocation, and the queue has come back.
	}
	g.departing[q] = struct{}{}
	for _, id := range slices.Sorted(maps.Keys(g.consumers.byID)) {
		if c := g.consumers.byID[id]; c.Queue == q && c.Priority != gateway.RelocationPriority && !c.detached {
			c.expelled = true
			g.detach(id, withBroker, func() {})
		}
	}
}

// expelled returns the number of consumers of a queue that expel has stopped and that their
// connections have not detached yet.
func (g *Group) expelled(q entry.QueueID) (n int) {
	if _, departing := g.departing[q]; departing {
		for _, c := range g.consumers.byID {
			if c.Queue == q && c.expelled {
				n++
			}
		}
	}
	return n
}

func (g *Group) isArriving(q entry.QueueID) bool {
	info, _ := g.state.Queue(q)
	return info.Arriving
}

// getAwaitsArrival reports whether basic.get waits for the messages that are coming from a queue's
// former group. It does not in a queue that is ordered by key. That queue's relocation waits for
// unacked messages, and the client that is asking may hold one.
func (g *Group) getAwaitsArrival(q entry.QueueID) bool {
	info, _ := g.state.Queue(q)
	return info.Arriving && info.Settings.GroupHeader == ""
}

// arrived runs the callbacks that were waiting for a queue's messages to come from another group.
func (g *Group) arrived(fx *queue.Effects) {
	for _, q := range slices.Concat(fx.Created, fx.Deleted) {
		delete(g.departing, q) // The queue has come back, or is gone from this group.
	}
	if len(g.onArrival) == 0 {
		return
	}
	wake := func(q entry.QueueID) {
		waiting := g.onArrival[q]
		delete(g.onArrival, q)
		for _, f := range waiting {
			g.loop.After(f)
		}
	}
	for _, m := range fx.Relocated {
		wake(m.Queue)
	}
	for _, q := range fx.Arrived {
		wake(q)
	}
	for _, q := range fx.Deleted {
		wake(q)
	}
}
