package broker

import (
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// simChannel is a channel with consumers.
type simChannel struct {
	p         *simProcess
	name      string
	id        queue.ChannelID
	consumers []*simConsumer
	receiver  gateway.Receiver
	gateways  map[entry.QueueID]*gateway.Client
	used      map[entry.GroupID]bool // the groups in which the channel must be closed
	unwritten []simDelivery
	writing   bool
	calls     int
	closing   int // the groups that have yet to confirm the channel's end
	settling  int
	unacked   int
	drains    bool
	closed    bool
	order     map[string]uint64 // the last message number seen, by consumer, queue and publisher
	timeouts  *simTimeouts      // nil unless the plan has a consumer timeout
}

// simDelivery is a delivery on its way to a client.
type simDelivery struct {
	queue.Delivery
	via   *gateway.Client // the channel's gateway for the queue
	group entry.GroupID   // the group that has sent the delivery
	term  uint64
	round uint32
	came  time.Duration // when it reached the channel's broker
	body  *simBody
}

// ownership checks whether a delivery still belongs to the client, as a connection's writer does
// before it writes the delivery.
func (ch *simChannel) ownership(d *simDelivery) gateway.Ownership {
	now := ch.p.broker.pause.Epoch()
	if d.round == now {
		return gateway.Owned
	}
	v := d.via.OwnershipOf(gateway.OwnershipKey{Channel: ch.id, Queue: d.Queue}, d.Message, d.round, now)
	if v == gateway.Reassigned {
		ch.p.s.counts.overtaken++
		ch.p.s.tell("%s drops %d/%d", ch, d.Queue, d.Message)
	}
	return v
}

type simConsumer struct {
	queue.Consumer
	attached, leaves, cancelled bool // the field leaves is true once a cancel was requested
}

// gateway returns the channel's gateway for a queue. Like a connection, the channel looks it up only once, and leaves
// it to the gateways to follow the queue's moves.
func (ch *simChannel) gateway(q entry.QueueID) *gateway.Client {
	if ch.gateways[q] == nil {
		ch.gateways[q] = ch.p.broker.gateways.Get(ch.p.where(q).Group)
		ch.used[ch.gateways[q].Group] = true
	}
	return ch.gateways[q]
}

func (ch *simChannel) String() string { return ch.name + "@" + ch.p.of.name }

func (p *simProcess) newChannel() *simChannel {
	s := p.s
	s.channels++
	ch := p.makeChannel()
	s.clients = append(s.clients, ch)
	if s.chance(5) {
		limit := uint32(1 + s.random.IntN(20))
		for g := range s.groups() {
			p.broker.gateways.Get(g).Limit(ch.id, limit)
			ch.used[g] = true
		}
	}
	for range 1 + s.random.IntN(2) {
		ch.consume(s.queues[s.random.IntN(len(s.queues))], s.chance(s.plan.noAck))
	}
	p.later(s.between(0, 100*time.Millisecond), ch.act)
	return ch
}

func (p *simProcess) makeChannel() *simChannel {
	ch := &simChannel{
		p: p, name: fmt.Sprintf("c%d", p.s.channels), id: p.newChannelID(), order: make(map[string]uint64),
		gateways: make(map[entry.QueueID]*gateway.Client), used: make(map[entry.GroupID]bool),
	}
	ch.receiver = gateway.Receiver{Deliver: ch.deliver, Cancelled: ch.cancelled}
	ch.timeouts = newSimTimeouts(ch)
	return ch
}

func (ch *simChannel) cancelled(id queue.ConsumerID, _ bool) {
	if !ch.drains {
		ch.p.s.fatalf("%s: consumer %d was cancelled unexpectedly", ch, id)
	}
}

func (ch *simChannel) on() *simProcess { return ch.p }

func (ch *simChannel) died() { ch.closed = true }

func (ch *simChannel) waits() string {
	switch {
	case ch.calls > 0:
		return fmt.Sprintf("%s waits for %d calls", ch, ch.calls)
	case ch.settling > 0:
		return fmt.Sprintf("%s waits for %d acks", ch, ch.settling)
	case ch.closed:
	case len(ch.unwritten) > 0:
		return fmt.Sprintf("%s has %d unwritten deliveries", ch, len(ch.unwritten))
	case ch.unacked > 0:
		return fmt.Sprintf("%s has %d unacked deliveries", ch, ch.unacked)
	}
	return ""
}

// disturbed reports whether the broker's deliveries may have been reassigned since the given time.
func (ch *simChannel) disturbed(since time.Duration) bool {
	return ch.p.dead || ch.p.of.disturbed >= since
}

func (ch *simChannel) consume(q entry.QueueID, noAck bool) {
	s := ch.p.s
	c := &simConsumer{Consumer: queue.Consumer{
		ID: ch.p.newConsumerID(), Channel: ch.id, Queue: q, NoAck: noAck,
		Prefetch: uint32(s.random.IntN(20)), MaxUnwritten: uint32(1 + s.random.IntN(30)),
	}}
	if noAck {
		c.Prefetch = 0
	}
	ch.consumers = append(ch.consumers, c)
	if !noAck {
		ch.timeouts.watch(simSource{q, c.ID})
	}
	ch.attach(c)
}

func (ch *simChannel) attach(c *simConsumer) {
	ch.calls++
	ch.gateway(c.Queue).Attach(c.Consumer, &ch.receiver, func(err error) {
		ch.calls--
		c.attached = true
		if err != nil && err != raftgroup.ErrStopping && !ch.closed {
			ch.p.s.fatalf("%s can't attach: %v", ch, err)
		}
	})
}

// deliver takes deliveries, as a connection does.
func (ch *simChannel) deliver(deliveries []queue.Delivery, from entry.GroupID, round uint32) {
	s := ch.p.s
	for _, d := range deliveries {
		if ch.closed && ch.closing > 0 && s.plan.rehomes > 0 {
			continue // The end of the channel waits for a queue's hold, and then requeues the message.
		}
		if ch.closed {
			s.fatalf("%s got message %d/%d after it was closed", ch, d.Queue, d.Message)
		}
		if !slices.ContainsFunc(ch.consumers, func(c *simConsumer) bool {
			return !c.cancelled && c.ID == d.Consumer && c.attached
		}) {
			s.fatalf("channel %s got message %d/%d for consumer %d, which is not one of the channel's consumers", ch, d.Queue, d.Message, d.Consumer)
		}
		_, term := ch.p.broker.gateways.Get(from).Known()
		if round == ch.p.broker.pause.Epoch() { // After a pause, the writer checks the delivery's ownership instead.
			s.model.given(ch.p, from, &d, term)
		}
		ch.unwritten = append(ch.unwritten, simDelivery{d, ch.gateway(d.Queue), from, term, round, s.now, &simBody{group: from, ref: d.Ref}})
	}
	ch.write()
}

// write schedules the oldest deliveries to be written to the client.
func (ch *simChannel) write() {
	if ch.writing || len(ch.unwritten) == 0 {
		return
	}
	ch.writing = true
	ch.p.later(ch.p.s.between(10*time.Microsecond, time.Millisecond)+ch.hesitation(), func() {
		ch.writing = false
		if ch.closed {
			return
		}
		n := 1 + ch.p.s.random.IntN(len(ch.unwritten))
		for n > 0 && len(ch.unwritten) > 0 && ch.readable(ch.unwritten[0]) {
			d := ch.unwritten[0]
			v := ch.ownership(&d)
			if v == gateway.Unknown {
				break
			}
			ch.unwritten = ch.unwritten[1:]
			n--
			if v == gateway.Owned {
				ch.written(d)
			} else if !d.NoAck {
				d.via.Credit(d.Consumer, 1, nil)
			}
		}
		ch.write()
	})
}

// written handles a delivery that was written to the socket.
func (ch *simChannel) written(d simDelivery) {
	ch.p.delivered = ch.p.s.now
	ch.p.s.model.delivered(ch, d)
	ch.check(d)
	if d.NoAck {
		ch.p.s.model.acked(ch, d)
		ch.p.s.model.release(ch, d)
		d.via.Credit(d.Consumer, 1, []entry.Range{{First: d.Message, Last: d.Message}})
		return
	}
	d.via.Credit(d.Consumer, 1, nil)
	ch.process(d)
}

// process acks or requeues a message after a delay.
func (ch *simChannel) process(d simDelivery) {
	s := ch.p.s
	ch.unacked++
	work := s.plan.work
	if s.ending {
		work = simWork
	}
	later := ch.p.later
	if ch.timeouts != nil {
		later = func(work time.Duration, settle func()) { ch.timeouts.hold(d, work, settle) }
	}
	later(s.between(0, work), func() {
		if ch.closed {
			return
		}
		ch.unacked--
		if ch.reject(d) {
			return
		}
		one := []entry.Range{{First: d.Message, Last: d.Message}}
		ops := raftgroup.TakeOps()
		back := !s.ending && s.chance(s.plan.returns)
		if back {
			ops = queue.AppendReturn(ops, d.Queue, ch.reason(d.Message), one)
		} else {
			ops = queue.AppendSettle(ops, d.Queue, one)
			s.counts.acked++
			s.model.acked(ch, d)
		}
		s.tell("%s settles %d/%d, requeue: %v", ch, d.Queue, d.Message, back)
		s.model.release(ch, d)
		ch.settling++
		d.via.Submit(&gateway.Submission{
			Ops: ops, Settlements: []groupmsg.Settlement{{Channel: ch.id, Queue: d.Queue, Ranges: one, Requeued: back}}, NoTimeout: true, MayLinger: !back,
			Done: func(raftgroup.Outcome) { ch.settling-- },
		})
	})
}

// act performs a random client action.
func (ch *simChannel) act() {
	s := ch.p.s
	if ch.closed || s.ending {
		return
	}
	ch.p.later(s.idle()+s.between(0, 200*time.Millisecond), ch.act)
	switch {
	case s.chance(s.plan.reopen):
		if s.chance(3) {
			ch.cancel()
			return
		}
		ch.close()
		ch.p.newChannel()
	case s.chance(s.plan.gets):
		ch.get()
	case s.chance(simQuestions):
		ch.ask(s.queues[s.random.IntN(len(s.queues))], 1+s.random.IntN(4))
	case s.chance(s.plan.purges) && s.chance(10):
		ch.calls++
		q := s.queues[s.random.IntN(len(s.queues))]
		ch.gateway(q).Call(groupmsg.Purge{Queue: q}, func(*groupmsg.Reply) { ch.calls-- })
	}
}

func (ch *simChannel) get() {
	s := ch.p.s
	q := s.queues[s.random.IntN(len(s.queues))]
	noAck := s.chance(s.plan.noAck)
	ch.calls++
	via := ch.gateway(q)
	newest := s.model.groups[via.Group].newest
	via.Get(q, ch.id, noAck, func(r gateway.GetReply) {
		ch.calls--
		if !r.Found {
			if r.Err != nil && r.Err != raftgroup.ErrStopping {
				s.fatalf("%s can't get from queue %d: %v", ch, q, r.Err)
			}
			if r.Err == nil && !ch.closed {
				ch.answered(via, q, newest)
			}
			return
		}
		s.counts.got++
		if ch.closed {
			return // Closing the channel requeues the message.
		}
		_, term := ch.p.broker.gateways.Get(r.Group).Known()
		d := simDelivery{r.Delivery, via, r.Group, term, r.Epoch, s.now, &simBody{group: r.Group, ref: r.Delivery.Ref}}
		d.NoAck = noAck
		ch.unacked++
		var write func()
		write = func() {
			if ch.closed {
				return
			}
			v := ch.ownership(&d)
			if v == gateway.Unknown || !ch.readable(d) {
				ch.p.later(time.Millisecond, write)
				return
			}
			ch.unacked--
			if v == gateway.Reassigned {
				return
			}
			s.model.delivered(ch, d)
			ch.check(d)
			if r.Written != nil {
				s.model.acked(ch, d)
				s.model.release(ch, d)
				r.Written()
				return
			}
			ch.process(d)
		}
		ch.p.later(s.between(0, time.Millisecond), write)
	})
}

func (ch *simChannel) cancel() {
	for _, c := range ch.consumers {
		if c.attached && !c.cancelled {
			ch.calls++
			c.leaves = true // Another consumer may become active before the cancel is confirmed.
			ch.gateway(c.Queue).Detach(c.ID, func() {
				ch.calls--
				c.cancelled = true
			})
			return
		}
	}
}

// close closes the channel, which requeues its unacked messages.
func (ch *simChannel) close() {
	if ch.closed {
		return
	}
	ch.closed = true
	ch.p.s.tell("%s closes", ch)
	for g := range base.InKeyOrder(ch.used) {
		ch.calls++
		ch.closing++
		ch.p.broker.gateways.Get(g).CloseChannel(ch.id, func() {
			ch.calls--
			ch.closing--
		})
	}
}
