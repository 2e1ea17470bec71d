package gateway

import (
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Receiver holds the callbacks through which a group reaches a connection. They run on the
// goroutine that receives from the leader. They must not block, and Deliver must not keep its slice.
type Receiver struct {
	// Deliver receives deliveries, the group whose log has their bodies, and the epoch in which they arrived. Each
	// pause of the process starts a new epoch (see Config.Pause).
	Deliver func(deliveries []queue.Delivery, from entry.GroupID, epoch uint32)
	// Cancelled is called when the consumer's queue is deleted (basic.cancel). The argument "unseen" is true if the
	// queue ended while the consumer was attached to no leader. Either the group was lost with its broker
	// (Client.MarkGone), or the leader refused the consumer when the session resumed.
	Cancelled func(id queue.ConsumerID, unseen bool)
	// Activated is called when a consumer becomes its queue's single active consumer, or ceases to be that. It may be nil.
	Activated func(id queue.ConsumerID, isActive bool)
}

// GetReply answers basic.get. GetReply.Found is false if the queue is empty.
type GetReply struct {
	Found     bool
	Delivery  queue.Delivery
	Group     entry.GroupID // its log has the body
	Epoch     uint32        // Config.Pause's epoch when the reply arrived
	Remaining uint64
	Err       error
	// Written is a callback that settles the message. It is set only for a no-ack get. Call it after
	// get-ok is written to the socket. Until then the message counts as unacked.
	Written func()
}

// Attach adds a consumer. The callback is called before the consumer's first delivery.
func (c *Client) Attach(spec queue.Consumer, to *Receiver, done func(error)) {
	c.attach(spec, to, done, nil)
}

func (c *Client) attach(spec queue.Consumer, to *Receiver, done func(error), released *move) {
	c.mu.Lock()
	if err := c.mu.err; err != nil {
		c.mu.Unlock()
		done(err)
		return
	}
	if mv := c.Moves.detour(c, spec.Queue, released); mv != nil {
		repeat := func(at *Client, released *move) { at.attach(spec, to, done, released) }
		c.followForChannel(mv, spec.Channel, spec.ID, repeat, func() { done(queue.ErrConsumer) })
		return
	}
	uncredited := 0
	// The leader delivers only while a consumer has fewer than MaxUnwritten "uncredited" deliveries, for which
	// Credit has not been called yet. A consumer that "pulls" must get nothing until its client asks for messages.
	// So it begins at that limit, and only Credit lets deliveries through.
	if spec.Pulls {
		uncredited = int(spec.MaxUnwritten)
	}
	answered := func(at *Client, m *groupmsg.Reply) {
		err := m.Err()
		if err != nil {
			at.mu.Lock()
			at.mu.consumers.remove(spec.ID)
			at.mu.Unlock()
		}
		done(err)
	}
	w := newCall(groupmsg.Attach{Consumer: spec, Uncredited: uncredited}, answered)
	w.queue = spec.Queue
	c.callLocked(w)
	c.mu.consumers.put(spec.ID, &consumer{Consumer: spec, to: to, uncredited: uncredited})
	if spec.OfLink {
		c.mu.channels.open(spec.Channel).ofLink = true
	}
	c.mu.Unlock()
}

// Detach removes a consumer. The consumer gets no delivery after the callback is called. The channel
// keeps the consumer's unacked messages.
func (c *Client) Detach(id queue.ConsumerID, done func()) {
	answered := func(at *Client, _ *groupmsg.Reply) {
		at.mu.Lock()
		at.mu.consumers.forget(id)
		at.mu.Unlock()
		done()
	}
	c.call(newCall(groupmsg.Detach{Consumer: id}, answered), nil)
}

// Precedence returns a consumer's rank in the choice of a single active consumer, or 0 for an unknown consumer.
func (c *Client) Precedence(id queue.ConsumerID) uint64 {
	c.mu.Lock()
	if f := c.mu.consumers.all[id]; f != nil {
		defer c.mu.Unlock()
		return f.Precedence
	}
	mv := c.Moves.find(c.mu.consumers.queueOf(id))
	c.mu.Unlock()
	if holder := mv.holder(); holder != nil && holder != c {
		return holder.Precedence(id)
	}
	return 0
}

// Credit reports that n deliveries of a consumer were written to the socket. For a no-ack consumer, the last argument
// lists the delivered messages, and Credit settles them.
//
// The leader must never mistake a written no-ack message for one that was lost in transit. After a broken lane, it
// repeats each delivery that the Client has neither reported as unacked nor settled. The credit alone can't prevent
// that, because it may be lost with the lane. The settlement can: it is a submission, which the Client sends again.
func (c *Client) Credit(id queue.ConsumerID, n int, written []entry.Range) {
	c.credit(id, n, written, nil)
}

func (c *Client) credit(id queue.ConsumerID, n int, written []entry.Range, released *move) {
	c.mu.Lock()
	if mv := c.Moves.detour(c, c.mu.consumers.queueOf(id), released); mv != nil {
		c.mu.Unlock()
		mv.follow(func(to *Client, released *move) { to.credit(id, n, written, released) })
		return
	}
	defer c.mu.Unlock()
	f := c.mu.consumers.all[id]
	if f == nil || c.mu.err != nil {
		return
	}
	f.uncredited -= min(n, f.uncredited)
	if f.NoAck && len(written) > 0 {
		c.mu.settleWritten(f, written)
	}
	c.mu.link.send(groupmsg.Credit{Consumer: id, Deliveries: n, Written: written})
}

// settleWritten settles a no-ack consumer's written messages.
func (cs *clientSession) settleWritten(f *consumer, written []entry.Range) {
	f.unwritten.RemoveAll(written)
	// A detached consumer was kept only until its last delivery is written.
	if f.detached && f.unwritten.Empty() {
		cs.consumers.remove(f.ID)
	}
	cs.submit(settlement(f.Channel, f.Queue, written))
}

// settlement returns a submission that settles messages delivered with no-ack. No client waits for its result. So it
// never times out, may be delayed to share an entry (MayLinger), and may be applied before its fsync (Early).
func settlement(id queue.ChannelID, q entry.QueueID, ranges []entry.Range) *Submission {
	return &Submission{
		Ops: queue.AppendSettle(raftgroup.TakeOps(), q, ranges), NoTimeout: true, MayLinger: true, Early: true,
		Settlements: []groupmsg.Settlement{{Channel: id, Queue: q, Ranges: ranges, NotByAck: true}},
	}
}

// Reclaim takes back the credit of a consumer that pulls, and calls the callback when the leader has answered. With
// drain, the leader first delivers as many ready messages as the credit allows. The caller must give the consumer no
// credit until the callback has run.
func (c *Client) Reclaim(id queue.ConsumerID, drain bool, done func()) {
	answered := func(at *Client, _ *groupmsg.Reply) {
		at.mu.Lock()
		if f := at.mu.consumers.all[id]; f != nil {
			// The remaining credit is MaxUnwritten minus uncredited, so this leaves none.
			f.uncredited = int(f.MaxUnwritten)
		}
		at.mu.Unlock()
		done()
	}
	c.call(newCall(groupmsg.Reclaim{Consumer: id, Drains: drain}, answered), nil)
}

// Limit sets the prefetch that all consumers of a channel share (basic.qos with the flag "global").
// A prefetch of 0 means no limit.
func (c *Client) Limit(id queue.ChannelID, prefetch uint32) {
	c.mu.Lock()
	ch := c.mu.channels.open(id)
	var others []*Client
	if ch.prefetch != prefetch { // Two Clients may list each other.
		others = ch.otherClients
	}
	ch.prefetch = prefetch
	c.mu.link.send(groupmsg.Limit{Channel: id, Prefetch: prefetch})
	c.mu.Unlock()
	for _, other := range others {
		other.Limit(id, prefetch)
	}
}

// Get takes one message for a channel.
func (c *Client) Get(q entry.QueueID, id queue.ChannelID, noAck bool, done func(GetReply)) {
	c.get(q, id, noAck, done, nil)
}

func (c *Client) get(q entry.QueueID, id queue.ChannelID, noAck bool, done func(GetReply), released *move) {
	c.mu.Lock()
	if c.mu.err != nil {
		c.mu.Unlock()
		done(GetReply{Err: raftgroup.ErrStopping})
		return
	}
	if mv := c.Moves.detour(c, q, released); mv != nil {
		repeat := func(to *Client, released *move) { to.get(q, id, noAck, done, released) }
		c.followForChannel(mv, id, 0, repeat, func() { done(GetReply{}) })
		return
	}
	defer c.mu.Unlock()
	c.mu.channels.open(id) // Record the channel, so that the next leader learns that it is open.
	w := newCall(groupmsg.Get{Channel: id, Queue: q, NoAck: noAck}, nil)
	w.queue = q
	w.answer = func(at *Client, m *groupmsg.Reply) { done(at.getReply(m, w.answeredIn, noAck)) }
	c.callLocked(w)
}

// getReply decodes the answer to a Get.
func (c *Client) getReply(m *groupmsg.Reply, epoch uint32, noAck bool) GetReply {
	err := m.Err()
	if errors.Is(err, raftgroup.ErrStopping) || errors.Is(err, queue.ErrNoQueue) {
		return GetReply{Err: err}
	}
	// The leader reports an empty queue as ErrNoMessage. Any other reply without a delivery counts as empty too.
	got := m.Got()
	if err != nil || len(got.Deliveries) != 1 {
		return GetReply{}
	}
	d := got.Deliveries[0]
	reply := GetReply{Found: true, Delivery: d, Group: c.Group, Epoch: epoch, Remaining: got.Remaining}
	if noAck {
		reply.Written = func() { c.Submit(settlement(d.Channel, d.Queue, []entry.Range{{First: d.Message, Last: d.Message}})) }
	}
	return reply
}

// DeadLetter dead-letters messages that a channel has rejected. Their queue must have a dead-letter
// exchange. The callback is called when the dead letters are enqueued, or when the broker stops.
func (c *Client) DeadLetter(id queue.ChannelID, q *topology.Queue, ranges []entry.Range, done func()) {
	answered := func(at *Client, _ *groupmsg.Reply) {
		at.mu.Lock()
		if ch := at.mu.channels[id]; ch != nil {
			for _, r := range ranges {
				ch.remove(q.ID, r)
			}
			// A closed channel is kept until its last rejected message is dead-lettered. If the session has resumed
			// meanwhile, the Client has reported that channel as open. So close it at the leader again.
			if at.mu.channels.forgetClosed(id) {
				at.mu.link.send(groupmsg.Close{Channel: id})
			}
		}
		at.mu.Unlock()
		done()
	}
	c.call(newCall(groupmsg.DeadLetter{Channel: id, Queue: q.ID, Messages: ranges}, answered), nil)
}
