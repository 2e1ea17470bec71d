//go:build !race

package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// simNews is the name of the exchange with a recent history.
const simNews = "news"

// simRecentHistory publishes to a recent-history exchange and binds new queues to it, through random
// brokers. It is also the model of such a run: it records what the groups' logs put into each queue.
type simRecentHistory struct {
	s        *simulation
	length   int
	history  entry.QueueID
	messages []*simNewsItem // in the order of the publishes
	byBody   map[string]*simNewsItem
	kept     []*simNewsItem // all messages that entered the history, oldest first
	enqueued map[entry.QueueID][]*simNewsItem
	quiet    time.Duration // the time until which nothing is published
	queues   int           // counter for queue names
	binds    []*simBind
	answered int // binds that succeeded
	exact    int // successful binds during which a full history didn't change
}

// simNewsItem is a published message.
type simNewsItem struct {
	body    string
	noStore bool
	routed  []entry.QueueID
	pending int // the groups that have not confirmed the message
	place   int // its index in simRecentHistory.kept; -1 until it is there
}

// simBind is the binding of a new queue.
type simBind struct {
	queue *topology.Queue
	// These fields count the messages that had entered the history when the bind began and when it ended.
	before, after int
	// These fields count the messages that were published, and that the queue had, when the bind ended.
	published, arrived int
	ended              bool
	err                error
	// smooth is true if no fault came near the bind. Such a bind must wait for all earlier publishes.
	smooth bool
}

func newSimRecentHistory(s *simulation, length int) *simRecentHistory {
	c := &simRecentHistory{s: s, length: length, byBody: make(map[string]*simNewsItem), enqueued: make(map[entry.QueueID][]*simNewsItem)}
	s.model.instead = c.op
	return c
}

// op records a committed op.
func (c *simRecentHistory) op(op *queue.Op, payload []byte) {
	if (op.Kind != queue.Enqueue && op.Kind != queue.EnqueueExpiring) || op.Former != 0 { // A relocation adds no message.
		return
	}
	content, err := entry.ParseContent(payload[op.Offset : op.Offset+op.Size])
	m := c.byBody[strings.TrimRight(string(content.Body), " ")]
	if err != nil || m == nil || string(content.Exchange) != simNews || string(content.RoutingKey) != m.body {
		c.s.fatalf("a queue gets %+v (error %v), want a message as it was published", content, err)
	}
	for i := range op.Queues() {
		q := op.QueueAt(i)
		if q != c.history {
			c.enqueued[q] = append(c.enqueued[q], m)
			continue
		}
		if m.noStore || m.place >= 0 {
			c.s.fatalf("%s enters the history (no-store: %v, earlier place: %d), want only stored messages, and each once", m.body, m.noStore, m.place)
		}
		m.place, c.kept = len(c.kept), append(c.kept, m)
	}
}

// serving returns a random broker's process, or nil if that broker accepts no clients.
func (c *simRecentHistory) serving() *simProcess {
	if p := c.s.brokers[c.s.random.IntN(len(c.s.brokers))].process; p != nil && p.ready && !p.stopping {
		return p
	}
	return nil
}

// call runs a client's request on a goroutine, and passes its result to the driver.
func (c *simRecentHistory) call(p *simProcess, name string, request func(context.Context) error, done func(error)) {
	go func() {
		ctx, cancel := context.WithTimeout(p.broker.life.Context(), gateway.CallTimeout)
		defer cancel()
		err := request(ctx)
		c.s.posted.post(name, func() {
			if !c.s.over {
				c.s.tell("%s through %s succeeds: %v", name, p.of.name, err == nil)
				done(err)
			}
		})
	}()
}

// declare declares the exchange and its history queue, as a connection does.
func (c *simRecentHistory) declare(p *simProcess) {
	x := &topology.Exchange{
		Vhost: "/", Name: simNews, Kind: topology.RecentHistoryKind, Durable: true, Arguments: amqp.Table{"x-recent-history-length": int64(c.length)},
	}
	var history *topology.Queue
	c.call(p, "declare "+simNews, func(ctx context.Context) error {
		ops, err := topology.AppendDeclareExchange(raftgroup.TakeOps(), x)
		if err == nil {
			_, err = p.broker.metadata.Add(ctx, ops)
		}
		if err == nil {
			history, _, err = p.broker.metadata.Declarer.DeclareQueue(ctx, *x.HistoryQueue())
		}
		return err
	}, func(err error) {
		if err != nil {
			c.s.fatalf("declaring the exchange without faults: %v", err)
		}
		c.history = history.ID
	})
}

// publish publishes messages until the faults end. It pauses now and then, so that some binds must copy
// exactly the last messages.
func (c *simRecentHistory) publish() {
	s := c.s
	if s.calm {
		return
	}
	if s.chance(40) {
		c.quiet = s.now + s.between(0, time.Second)
	}
	s.after(max(0, c.quiet-s.now)+s.between(0, 15*time.Millisecond), c.publish)
	p := c.serving()
	if p == nil {
		return
	}
	m := &simNewsItem{body: fmt.Sprint("n", len(c.messages)), noStore: s.chance(10), place: -1}
	properties := amqp.Properties{Headers: amqp.Table{"x-recent-history-no-store": m.noStore}}
	var queues []*topology.Queue
	var err error
	p.broker.metadata.View(func(state *topology.State) {
		queues, _, err = state.RouteMessage("/", []byte(simNews), topology.Message{Key: []byte(m.body), Headers: func() amqp.Table { return properties.Headers }}, nil)
	})
	if err != nil {
		s.fatalf("%s can't route %s: %v", p.of.name, m.body, err)
	}
	byGroup := make(map[entry.GroupID][]entry.QueueID)
	for _, q := range queues {
		if q.Next != 0 {
			return // A connection would hold the publish until the queue has its new group.
		}
		byGroup[q.Group], m.routed = append(byGroup[q.Group], q.ID), append(m.routed, q.ID)
	}
	if !m.noStore && !slices.Contains(m.routed, c.history) {
		s.fatalf("%s routes %s to the queues %v, want the history among them", p.of.name, m.body, m.routed)
	}
	c.messages, c.byBody[m.body], m.pending = append(c.messages, m), m, len(byGroup)
	body := m.body + strings.Repeat(" ", s.random.IntN(s.plan.size))
	for group, ids := range base.InKeyOrder(byGroup) {
		ops := append(queueargs.AppendPublish(raftgroup.TakeOps(), ids, []byte(simNews), []byte(m.body), properties.Append(nil), len(body)), body...)
		p.broker.gateways.Get(group).Submit(&gateway.Submission{Ops: ops, Quorum: replicate.QuorumMajority, Done: func(o raftgroup.Outcome) {
			if o.Err == nil {
				m.pending--
			}
		}})
	}
	p.rouse()
}

// act subscribes, or relocates the history, until the faults end.
func (c *simRecentHistory) act() {
	s := c.s
	if s.calm {
		return
	}
	s.after(s.between(0, 400*time.Millisecond), c.act)
	switch p := c.serving(); {
	case p == nil:
	case s.plan.groups > 1 && s.chance(8):
		s.relocate(p, c.history)
		for range 2 { // A relocation is short, so other binds would rarely meet it.
			p.later(s.between(0, 60*time.Millisecond), func() { c.subscribe(p) })
		}
	default:
		c.subscribe(p)
	}
}

// subscribe declares a queue and binds it.
func (c *simRecentHistory) subscribe(p *simProcess) {
	c.queues++
	wanted := topology.Queue{Vhost: "/", Name: fmt.Sprint("late", c.queues), Durable: true, Type: "classic"}
	var q *topology.Queue
	c.call(p, "declare "+wanted.Name, func(ctx context.Context) (err error) {
		q, _, err = p.broker.metadata.Declarer.DeclareQueue(ctx, wanted)
		return err
	}, func(err error) {
		if err == nil && !p.dead {
			c.bind(p, q)
		}
	})
}

// bind adds a binding and copies the history, as a connection does. The queue is deleted soon after, so
// that only the history keeps the messages' bodies in the log.
func (c *simRecentHistory) bind(p *simProcess, q *topology.Queue) {
	s := c.s
	faults := func() int { return s.counts.crashes + s.counts.stops + s.counts.leaders }
	b, begun, known, settled := &simBind{queue: q, before: len(c.kept)}, s.now, faults(), s.settled() == ""
	c.binds = append(c.binds, b)
	if s.plan.groups > 1 && !s.calm && s.chance(3) { // The history may leave its group while it is being copied.
		p.later(s.between(0, 20*time.Millisecond), func() { s.relocate(p, c.history) })
	}
	c.call(p, "bind "+q.Name, func(ctx context.Context) error {
		binding := &topology.Binding{Vhost: "/", Source: simNews, Destination: q.Name}
		ops, err := topology.AppendBind(raftgroup.TakeOps(), binding)
		if err == nil {
			_, err = p.broker.metadata.Add(ctx, ops)
		}
		if err == nil {
			_, err = p.broker.newMessages().Replay(ctx, binding)
		}
		return err
	}, func(err error) {
		b.ended, b.err, b.after, b.published, b.arrived = true, err, len(c.kept), len(c.messages), len(c.enqueued[q.ID])
		undisturbed := settled && faults() == known
		b.smooth = undisturbed && s.now-begun < time.Second
		if err != nil && undisturbed {
			s.fatalf("binding %s through %s fails without a fault: %v", q.Name, p.of.name, err)
		}
		if err == nil {
			c.answered++
			if b.before == b.after && b.before > c.length {
				c.exact++
			}
		}
		s.after(s.between(0, 200*time.Millisecond), func() { c.delete(q) })
	})
}

func (c *simRecentHistory) delete(q *topology.Queue) {
	p := c.serving()
	if p == nil {
		c.s.after(50*time.Millisecond, func() { c.delete(q) })
		return
	}
	c.call(p, "delete "+q.Name, func(ctx context.Context) error {
		_, err := p.broker.metadata.Deleter.DeleteQueue(ctx, q, false, false)
		return err
	}, func(error) {})
}

// checkReplicas checks that a queue got nothing but recent messages, oldest first. Only a message that was
// also routed to the queue may be out of order, or arrive twice.
func (c *simRecentHistory) checkReplicas(b *simBind) {
	last, times := b.before-c.length-1, make(map[*simNewsItem]int)
	for _, m := range c.enqueued[b.queue.ID] {
		times[m]++
		switch {
		case slices.Contains(m.routed, b.queue.ID):
			if times[m] > 2 || (times[m] > 1 && m.place < 0) {
				c.s.fatalf("%s gets %s %d times, want the message and at most one copy from the history", b.queue.Name, m.body, times[m])
			}
		case m.place < 0 || m.place <= last:
			c.s.fatalf("%s gets %s from place %d of the history, want a place after %d: %+v", b.queue.Name, m.body, m.place, last, *b)
		default:
			last = m.place
		}
	}
}

// checkComplete checks that a queue had the history when its bind was answered. It may lack the messages
// that newer ones pushed out during the bind.
func (c *simRecentHistory) checkComplete(b *simBind) {
	arrived := c.enqueued[b.queue.ID][:b.arrived]
	for _, m := range c.messages[:b.published] {
		awaited := b.smooth && m.pending == 0 && !slices.Contains(m.routed, b.queue.ID)
		if m.place >= max(0, b.after-c.length) && (m.place < b.before || awaited) && !slices.Contains(arrived, m) {
			c.s.fatalf("%s lacks %s from place %d of the history, want the last %d messages: %+v", b.queue.Name, m.body, m.place, c.length, *b)
		}
	}
}

// check compares all binds with the promises of docs/messaging/exchanges.md.
func (c *simRecentHistory) check() {
	for _, m := range c.messages {
		if m.pending == 0 && !m.noStore && m.place < 0 {
			c.s.fatalf("%s is confirmed, but never entered the history", m.body)
		}
	}
	for _, b := range c.binds {
		c.checkReplicas(b)
		if b.ended && b.err == nil {
			c.checkComplete(b)
		}
	}
}
