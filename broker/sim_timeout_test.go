package broker

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/overdue"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// In a plan with a consumer timeout, clients hold some messages for long, or for ever. The real timer
// decides when they time out. The channel then takes the steps that amqp091/consumer_timeout.go lists.
// The model's other checks expect that no other client gets a message before its return, and that
// some client acks the message in the end.

// simHangs gives the odds that a client holds a message for long.
const simHangs = 60

// simTimeoutCounts counts the messages that were delivered again after their timeout.
type simTimeoutCounts struct {
	back         int
	acrossLeader int // the group got a new leader while the client held the message
	afterRestart int // the client's broker had restarted
}

// simSource identifies a channel's consumer, or its basic.get from a queue if the consumer is 0.
type simSource struct {
	queue    entry.QueueID
	consumer queue.ConsumerID
}

// simHeld is an unacked delivery.
type simHeld struct {
	simDelivery
	stamp   overdue.Stamp
	written time.Duration // the true time, which the timer doesn't know
	noticed bool          // the timer has reported the delivery's source
}

func (h *simHeld) source() simSource { return simSource{h.Queue, h.Consumer} }

// simTimeouts is a channel's state for the consumer timeout. It implements overdue.Connection.
type simTimeouts struct {
	ch     *simChannel
	timer  overdue.Timer[simSource]
	held   []*simHeld
	ending map[simSource]bool
}

// newSimTimeouts returns nil if the plan has no consumer timeout.
func newSimTimeouts(ch *simChannel) *simTimeouts {
	if ch.p.s.plan.consumerTimeout == 0 {
		return nil
	}
	t := &simTimeouts{ch: ch, ending: make(map[simSource]bool)}
	t.timer.Init(t)
	return t
}

func (t *simTimeouts) Now() time.Time { return simStart.Add(t.ch.p.s.now) }
func (t *simTimeouts) Running() bool  { return !t.ch.closed }

func (t *simTimeouts) AfterFunc(d time.Duration, f func()) func() bool {
	pending := true
	stop := func() (was bool) {
		was, pending = pending, false
		return was
	}
	t.ch.p.later(d, func() {
		if stop() {
			f()
		}
	})
	return stop
}

func (t *simTimeouts) Timeout(of simSource) (timeout time.Duration) {
	t.ch.p.broker.metadata.View(func(s *topology.State) { timeout = queueargs.ConsumerTimeout(s.QueueByID(of.queue), nil, 0) })
	return timeout
}

func (t *simTimeouts) Ages() map[simSource]time.Duration {
	ages := make(map[simSource]time.Duration)
	for _, c := range t.ch.consumers {
		if !c.NoAck && !c.cancelled {
			ages[simSource{c.Queue, c.ID}] = 0
		}
	}
	for _, h := range t.held {
		ages[h.source()] = max(ages[h.source()], h.stamp.Age(t.ch.p.s.now))
	}
	return ages
}

// OnOverdue checks that no timeout is early, and ends the sources that have timed out.
func (t *simTimeouts) OnOverdue() {
	s := t.ch.p.s
	byID := func(a, b simSource) int {
		return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.consumer, b.consumer))
	}
	for _, of := range slices.SortedFunc(maps.Keys(t.timer.Take()), byID) {
		var longest time.Duration
		for _, h := range t.held {
			if h.source() == of {
				longest, h.noticed = max(longest, s.now-h.written), true
			}
		}
		if longest < s.plan.consumerTimeout {
			s.fatalf("consumer %d of %s times out after %v, want at least %v", of.consumer, t.ch, longest, s.plan.consumerTimeout)
		}
		if !t.ending[of] && !t.ch.closed {
			t.pause(of)
		}
	}
}

// watch starts the timer at the same moments as a connection: at basic.consume, and when the answer to a
// basic.get is written. t may be nil.
func (t *simTimeouts) watch(of simSource) {
	if t != nil {
		t.timer.Watch(t.Timeout(of))
	}
}

// hold records a written delivery. It calls the callback once the client has worked for the given time, or
// for much longer. If the delivery has timed out by then, the late ack is ignored.
func (t *simTimeouts) hold(d simDelivery, work time.Duration, settle func()) {
	p, s := t.ch.p, t.ch.p.s
	h, timeout := &simHeld{simDelivery: d, written: s.now}, s.plan.consumerTimeout
	t.held = append(t.held, h)
	if d.Consumer == 0 {
		t.watch(h.source())
	}
	if !s.ending && s.chance(simHangs) {
		work = []time.Duration{s.between(timeout/2, 2*timeout), time.Hour}[s.random.IntN(2)]
	}
	p.later(work, func() {
		if i := slices.Index(t.held, h); i >= 0 {
			t.held = slices.Delete(t.held, i, i+1)
			settle()
		}
	})
	latest := timeout + max(timeout/10, 100*time.Millisecond) // docs/reference/queue-rules.md promises this.
	t.demandTimeout(h, latest+time.Microsecond)
}

// demandTimeout fails the run if a delivery is still held unnoticed after the given time. Pauses of the process don't
// count, because no broker checks anything while it stands still.
func (t *simTimeouts) demandTimeout(h *simHeld, after time.Duration) {
	p := t.ch.p
	pausedBefore := p.pausedFor
	p.later(after, func() {
		switch paused := p.pausedFor - pausedBefore; {
		case !slices.Contains(t.held, h) || h.noticed || t.ch.closed:
		case paused > 0:
			t.demandTimeout(h, paused)
		default:
			p.s.fatalf("%s has held %d/%d since %v, want a timeout by now", t.ch, h.Queue, h.Message, h.written)
		}
	})
}

// next returns a callback for a call to the leader. It continues with the given step if the channel is
// still open.
func (t *simTimeouts) next(step func()) func() {
	t.ch.calls++
	return func() {
		t.ch.p.later(0, func() {
			t.ch.calls--
			if !t.ch.closed {
				step()
			}
		})
	}
}

// pause asks the leader to stop the deliveries of a source that has timed out.
func (t *simTimeouts) pause(of simSource) {
	ch := t.ch
	ch.p.s.tell("consumer %d of %s times out", of.consumer, ch)
	t.ending[of] = true
	var active *simConsumer
	var id queue.ConsumerID
	for _, c := range ch.consumers {
		if c.ID == of.consumer && !c.cancelled {
			active, id = c, c.ID
		}
	}
	paused := t.next(func() { t.end(of, active) })
	ch.gateway(of.queue).Call(groupmsg.TimeOut{Queue: of.queue, Consumer: id}, func(*groupmsg.Reply) { paused() })
}

// end waits for the deliveries that were on their way, requeues all, and detaches the consumer. The client
// then consumes again. c is nil for basic.get, and for a consumer that was cancelled earlier.
func (t *simTimeouts) end(of simSource, c *simConsumer) {
	ch := t.ch
	if slices.ContainsFunc(ch.unwritten, func(d simDelivery) bool { return d.Consumer == of.consumer }) {
		ch.p.later(time.Millisecond, t.next(func() { t.end(of, c) }))
		return
	}
	t.takeBack(of)
	switch {
	case of.consumer == 0:
		ch.close()
		ch.p.newChannel()
	case c == nil:
		delete(t.ending, of)
	default:
		c.leaves = true
		ch.gateway(of.queue).Detach(c.ID, t.next(func() {
			c.cancelled = true
			delete(t.ending, of)
			ch.consume(of.queue, false)
		}))
	}
}

// takeBack requeues a source's unacked deliveries.
func (t *simTimeouts) takeBack(of simSource) {
	ch, s := t.ch, t.ch.p.s
	var ranges []entry.Range
	t.held = slices.DeleteFunc(t.held, func(h *simHeld) bool {
		if h.source() != of {
			return false
		}
		ranges = entry.AppendID(ranges, h.Message)
		ch.unacked--
		s.model.release(ch, h.simDelivery)
		if s.now-h.written >= s.plan.consumerTimeout {
			s.model.held(h.simDelivery).timedOut = &simHold{ch, h.group, h.term, h.written}
		}
		return true
	})
	if len(ranges) == 0 {
		return
	}
	ch.settling++
	ch.gateway(of.queue).Submit(&gateway.Submission{
		Ops: queue.AppendReturn(raftgroup.TakeOps(), of.queue, queue.TimedOut, ranges), NoTimeout: true,
		Settlements: []groupmsg.Settlement{{Channel: ch.id, Queue: of.queue, Ranges: ranges, Requeued: true}},
		Done:        func(raftgroup.Outcome) { ch.settling-- },
	})
}

// cameBack counts the delivery of a message that has timed out.
func (m *simModel) cameBack(message *simMessage, d *simDelivery) {
	was := message.timedOut
	if was == nil {
		return
	}
	message.timedOut = nil
	m.timeouts.back++
	if was.term != d.term {
		m.timeouts.acrossLeader++
	}
	if was.by.p.started > time.Second {
		m.timeouts.afterRestart++
	}
}
