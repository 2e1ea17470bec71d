package queuegroup

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// sessionChannels is the leader's state for one gateway session. It holds the AMQP channels on that
// session's broker that use the group.
type sessionChannels struct {
	// gateway is the gateway's session. This field changes when the session resumes.
	gateway *gateway.Session
	pending []queue.Delivery // deliveries to send at the end of the loop's round
	open    map[queue.ChannelID]struct{}
	// resuming holds the gateway's report for each channel that was open when the session began to
	// resume. The map is nil unless the session is resuming.
	resuming map[queue.ChannelID]*resumingChannel
}

func (s *sessionChannels) isOpen(channel queue.ChannelID) bool {
	_, open := s.open[channel]
	return open
}

func (s *sessionChannels) sorted() []queue.ChannelID { return slices.Sorted(maps.Keys(s.open)) }

func (g *Group) channelsOf(from *gateway.Session) *sessionChannels {
	if from.Data() == nil {
		from.SetData(&sessionChannels{gateway: from, open: make(map[queue.ChannelID]struct{})})
	}
	return from.Data().(*sessionChannels)
}

// consumer is the leader's record of a consumer, whose client may be connected to any broker.
type consumer struct {
	queue.Consumer
	session *sessionChannels
	traffic *gateway.QueueTraffic
	// unwritten holds no-ack deliveries that are not yet written to the client's socket. The gateway
	// settles them after the write. Messages that are never written are requeued.
	unwritten idset.Set
	// A detached consumer gets no deliveries. A consumer is "expelled" if the leader detached it
	// because its queue is moving to another group (see Group.expel). The record of a detached consumer
	// is kept while some of its messages are not yet written to the socket. The record of an expelled
	// consumer is also kept until the client's connection detaches the consumer.
	detached, expelled bool
	ofStream           bool          // its own broker delivers: see streams.go
	turn               *gateway.Turn // nil unless the consumer takes turns
	// granted is the epoch of its applied op BeginTurn, until the consumer is told.
	granted uint64
	// graceEnd is the end of the consumer's returnGrace on the group's clock, or 0.
	graceEnd int64
}

// consumers indexes the consumers of a group. Invariant: byChannel and byID hold the same
// consumers, and byChannel has no empty lists.
type consumers struct {
	byID      map[queue.ConsumerID]*consumer
	byChannel map[queue.ChannelID][]*consumer
	ofLinks   map[queue.ChannelID]bool // the open channels that belong to links
	// needDurable holds the open channels that must get only durable messages: see early.go.
	needDurable map[queue.ChannelID]struct{}
	teams       teams
}

func newConsumers() consumers {
	return consumers{
		byID: make(map[queue.ConsumerID]*consumer), byChannel: make(map[queue.ChannelID][]*consumer),
		ofLinks: make(map[queue.ChannelID]bool), needDurable: make(map[queue.ChannelID]struct{}),
	}
}

func (s *consumers) clear() {
	clear(s.byID)
	clear(s.byChannel)
	clear(s.ofLinks)
	clear(s.needDurable)
	s.teams = teams{}
}

func (s *consumers) add(c *consumer) {
	s.byID[c.ID] = c
	s.byChannel[c.Channel] = append(s.byChannel[c.Channel], c)
}

func (s *consumers) remove(c *consumer) {
	delete(s.byID, c.ID)
	s.teams.remove(c)
	list := s.byChannel[c.Channel]
	if i := slices.Index(list, c); i >= 0 {
		list[i] = list[len(list)-1]
		list[len(list)-1] = nil
		list = list[:len(list)-1]
	}
	if len(list) == 0 {
		delete(s.byChannel, c.Channel)
	} else {
		s.byChannel[c.Channel] = list
	}
}

// removeChannel removes the consumers of a channel and returns them.
func (s *consumers) removeChannel(channel queue.ChannelID) []*consumer {
	list := s.byChannel[channel]
	delete(s.byChannel, channel)
	delete(s.ofLinks, channel)
	delete(s.needDurable, channel)
	for _, c := range list {
		delete(s.byID, c.ID)
		s.teams.remove(c)
	}
	return list
}

// attach adds a consumer. inFlight is the number of the consumer's deliveries that are not yet
// written to its socket. The argument held lists the messages that the consumer got from an earlier
// leader. For a no-ack consumer, the last argument is the set of messages that, as this leader
// already knows, are not yet written to the socket.
func (g *Group) attach(s *sessionChannels, spec queue.Consumer, inFlight int, held []entry.Range, unwritten idset.Set) error {
	if g.ttl.isDeleting(spec.Queue) {
		return queue.ErrNoQueue
	}
	g.changes.note(spec.Queue)
	if err := g.dispatcher.Attach(spec); err != nil {
		return err
	}
	if spec.NeedsDurable {
		g.deliverOnlyDurable(spec.Channel)
	}
	g.ttl.used(spec.Queue)
	c := &consumer{Consumer: spec, session: s, unwritten: unwritten, traffic: g.trafficOf(spec.Queue)}
	_, c.ofStream = g.state.Stream(spec.Queue, "")
	g.consumers.add(c)
	g.noteConsumer(c)
	g.dispatcher.Reattach(c.ID, uint32(inFlight))
	if !s.gateway.Ready() {
		g.dispatcher.Suspend(c.Channel)
	}
	if g.requeues[c.Queue] > 0 {
		g.pauseUntilApplied(c.ID)
	}
	refused := g.restoreUnacked(s, c.ID, c.Channel, c.Queue, held)
	if c.NoAck {
		for _, r := range held {
			c.unwritten.AddRange(r)
		}
		c.unwritten.RemoveAll(refused)
	}
	return nil
}

// credit records that deliveries were written to a consumer's socket. For a no-ack consumer, m.Ranges
// lists the written messages, and the consumer's gateway settles them.
func (g *Group) credit(m *gateway.Message) {
	g.dispatcher.Credit(m.Consumer.ID, uint32(m.Credit()))
	c := g.consumers.byID[m.Consumer.ID]
	if c != nil && c.ofStream {
		c.traffic.Delivered += uint64(m.Credit())
		c.traffic.Acked += m.StreamAcks()
	}
	if c == nil || !c.NoAck {
		return
	}
	c.unwritten.RemoveAll(m.Ranges)
	g.forget(c)
}

// forget removes a detached consumer, unless the consumer is expelled or some of its messages are not
// yet written to the socket.
func (g *Group) forget(c *consumer) {
	if c.detached && !c.expelled && c.unwritten.Empty() {
		g.consumers.remove(c)
	}
}

// detach removes a consumer (basic.cancel). The consumer gets no delivery after the callback is
// called. Its unacked messages stay with its channel.
func (g *Group) detach(id queue.ConsumerID, how parting, done func()) {
	c := g.consumers.byID[id]
	if c == nil || c.detached {
		if c != nil {
			c.expelled = false
			g.forget(c)
		}
		done()
		return
	}
	g.dispatcher.Detach(id)
	c.detached = true
	g.forget(c)
	g.consumerGone(c, how, done)
}

// cancel removes a consumer whose queue was deleted, and tells its client.
func (g *Group) cancel(spec queue.Consumer) {
	if c := g.consumers.byID[spec.ID]; c != nil {
		g.consumers.remove(c)
		c.session.gateway.Send(gateway.NewCancelled(c.ID))
	}
}

// consumerGone records that a queue lost a consumer. An auto-delete queue that lost its last
// consumer is deleted before the callback is called, unless it waits for a new one: see auto_delete.go and absent.go.
func (g *Group) consumerGone(c *consumer, how parting, done func()) {
	g.ttl.used(c.Queue)
	g.changes.note(c.Queue)
	info, there := g.state.Queue(c.Queue)
	switch {
	case !there || g.dispatcher.Consumers(c.Queue) > 0 || g.loop.Err() != nil:
		done()
	case !info.Settings.AutoDelete && g.leavesOrphan(c.Queue):
		g.absence.orphans = append(g.absence.orphans, c.Queue)
		done()
	case !info.Settings.AutoDelete:
		g.config.Metadata.LastConsumerGone(c.Queue, g.onLoop(done))
	case g.hasLeft(c, how):
		g.endNow(c.Queue, done)
	default:
		g.awaitConsumer(&info)
		done()
	}
}

// onLoop returns a function that runs f on the loop's goroutine, or at once if the loop has ended.
func (g *Group) onLoop(f func()) func() {
	return func() {
		if !g.loop.Call(f) {
			f()
		}
	}
}
