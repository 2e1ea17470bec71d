package queuegroup

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// When the link between a leader and a gateway breaks, the gateway's session can resume. The
// gateway's clients keep their unacked messages, and other gateways notice nothing:
//
//  1. Suspend: the leader delivers nothing more to the gateway's channels.
//  2. BeginResume: the gateway has reconnected, and reports its channels, their consumers and
//     their messages.
//  3. FinishResume: if the gateway doesn't report a message that the leader has delivered, the
//     message was lost on the link. The leader sends it again, to the same consumer. If the gateway
//     doesn't report a channel or consumer, that channel or consumer was closed meanwhile.

// resumingChannel holds a resuming gateway's report about one channel.
type resumingChannel struct {
	reported  bool // the gateway has mentioned the channel
	held      map[entry.QueueID]*idset.Set
	consumers map[queue.ConsumerID]struct{}
}

func (r *resumingChannel) has(q entry.QueueID, id entry.MessageID) bool {
	s := r.held[q]
	return s != nil && s.Has(id)
}

// lost returns the messages in s that the channel does not have.
func (r *resumingChannel) lost(q entry.QueueID, s *idset.Set) (ranges []entry.Range) {
	for _, each := range s.Ranges() {
		for id := each.First; id <= each.Last; id++ {
			if !r.has(q, id) {
				ranges = entry.AppendID(ranges, id)
			}
		}
	}
	return ranges
}

// recordReported records that a channel is open. While the session resumes, it also records which
// messages of a queue the channel holds.
func (s *sessionChannels) recordReported(channel queue.ChannelID, q entry.QueueID, ranges []entry.Range) {
	s.open[channel] = struct{}{}
	r := s.resuming[channel]
	if r == nil {
		return
	}
	r.reported = true
	if len(ranges) == 0 {
		return
	}
	held := r.held[q]
	if held == nil {
		held = &idset.Set{}
		r.held[q] = held
	}
	for _, each := range ranges {
		held.AddRange(each)
	}
}

// Suspend stops deliveries to a gateway's channels until the gateway has resumed.
func (g *Group) Suspend(from *gateway.Session) {
	if s, ok := from.Data().(*sessionChannels); ok && g.dispatcher != nil {
		g.dispatcher.Suspend(s.sorted()...)
	}
}

// BeginResume suspends a gateway's old session and transfers its channels to the new session. The
// argument "was" is the old session, and the argument "from" is the new one.
func (g *Group) BeginResume(from, was *gateway.Session) {
	g.Suspend(was)
	s, ok := was.Data().(*sessionChannels)
	if !ok {
		return
	}
	from.SetData(s)
	s.gateway = from
	s.resuming = make(map[queue.ChannelID]*resumingChannel)
	for channel := range s.open {
		s.resuming[channel] = &resumingChannel{held: make(map[entry.QueueID]*idset.Set), consumers: make(map[queue.ConsumerID]struct{})}
	}
}

// attachOrResume attaches a consumer that a gateway reports. If the leader still has that consumer
// from before the gateway resumed, attachOrResume reuses the existing record.
func (g *Group) attachOrResume(s *sessionChannels, m *gateway.Message) error {
	c, r := g.consumers.byID[m.Consumer.ID], s.resuming[m.Consumer.Channel]
	if r == nil {
		return g.attach(s, m.Consumer, m.Uncredited(), m.Ranges, idset.Set{})
	}
	r.consumers[m.Consumer.ID] = struct{}{}
	if c != nil && !c.detached {
		g.noteConsumer(c)
		g.dispatcher.Reattach(c.ID, uint32(m.Uncredited()))
		g.restoreUnacked(s, c.ID, c.Channel, c.Queue, m.Ranges)
		return nil
	}
	var unwritten idset.Set
	if c != nil { // The answer to the gateway's request to detach this consumer was lost, so the gateway repeats the request.
		g.consumers.remove(c)
		unwritten = c.unwritten
	}
	err := g.attach(s, m.Consumer, m.Uncredited(), m.Ranges, unwritten)
	if err != nil && c != nil {
		g.consumers.add(c)
	}
	return err
}

// restoreUnacked assigns to a channel the unacked messages that the channel's gateway reports.
// Messages that are gone or belong to another channel are refused: restoreUnacked reports them to the
// gateway and returns them. The argument id names the consumer that got the messages; it is 0 for
// basic.get.
func (g *Group) restoreUnacked(s *sessionChannels, id queue.ConsumerID, channel queue.ChannelID, q entry.QueueID, held []entry.Range) (refused []entry.Range) {
	if len(held) == 0 {
		return nil
	}
	// A session that may have been dropped gets no message back from two kinds of queues. A relocating
	// queue may already have copied the messages to its new group. And if another consumer has become
	// the single active one, only that consumer may get messages.
	taken := g.state.Departed(q) || g.dispatcher.ActiveElsewhere(q, channel)
	refused = held
	if !taken || !g.MayBeReassigned(s.gateway.ID()) {
		refused = g.dispatcher.RestoreUnacked(id, channel, q, held)
	}
	if len(refused) == 0 {
		return nil
	}
	// The dispatcher also refuses messages that the channel rejected or got in no-ack mode, but these
	// still belong to the channel.
	lost := &idset.Set{}
	for _, r := range refused {
		lost.AddRange(r)
	}
	for _, j := range g.deadLettering.jobsOf(q) {
		if j.channel == channel {
			lost.RemoveAll(j.Ranges)
		}
	}
	for _, c := range g.consumers.byChannel[channel] {
		if c.NoAck && c.Queue == q {
			lost.RemoveAll(c.unwritten.Ranges())
		}
	}
	if refused = lost.Ranges(); len(refused) > 0 {
		s.gateway.RefuseClaim(channel, q, refused)
	}
	return refused
}

// FinishResume is called when a gateway has finished its report, even if the gateway is new to this
// leader. It resends the deliveries that were lost on the link, and resumes delivering.
func (g *Group) FinishResume(from *gateway.Session) {
	g.sessions.trusted[from.ID()] = true
	g.noteReturn()
	if g.config.Cluster != nil && !g.server.Recovering() {
		// The gateway's broker may have just started. Submit an empty entry, so that the replica on that
		// broker learns the group's time.
		g.loop.SubmitInternal(&raftgroup.Submission{Ops: raftgroup.TakeOps()})
	}
	s, ok := from.Data().(*sessionChannels)
	if !ok {
		return
	}
	if len(s.open) > 0 {
		g.logSession(from)
	}
	resuming := s.resuming
	s.resuming = nil
	var opened []queue.ChannelID // channels opened while the link was broken; they lost nothing
	for _, channel := range s.sorted() {
		if resuming[channel] == nil {
			opened = append(opened, channel)
		}
	}
	g.dispatcher.Resume(opened, nil, nil)
	var resumed []queue.ChannelID
	for _, channel := range slices.Sorted(maps.Keys(resuming)) {
		switch {
		case !s.isOpen(channel):
		case !resuming[channel].reported: // The channel was closed meanwhile.
			delete(s.open, channel)
			g.closeChannel(channel, withBroker, func() {})
		default:
			resumed = append(resumed, channel)
			g.removeCancelled(channel, resuming[channel])
		}
	}
	g.finishClosing()
	has := func(channel queue.ChannelID, q entry.QueueID, id entry.MessageID) bool {
		return resuming[channel].has(q, id)
	}
	var lost []queue.Delivery
	unreceived := g.takeBack(resumed, func(channels ...queue.ChannelID) []queue.Change {
		return g.dispatcher.Resume(channels, has, func(d queue.Delivery) { lost = append(lost, d) })
	})
	g.requeue(unreceived, g.requeueUnreceived)
	for _, channel := range resumed {
		lost = g.appendUnwritten(lost, channel, resuming[channel])
	}
	if len(lost) > 0 {
		g.send(s.gateway, lost)
	}
}

// removeCancelled removes a channel's consumers that were cancelled while the link was broken. For
// every cancelled consumer of the channel, it requeues the no-ack deliveries that were lost on the link.
func (g *Group) removeCancelled(channel queue.ChannelID, r *resumingChannel) {
	for _, c := range slices.Clone(g.consumers.byChannel[channel]) {
		_, told := r.consumers[c.ID]
		c.expelled = c.expelled && told
		if !c.detached && told {
			continue
		}
		if lost := r.lost(c.Queue, &c.unwritten); len(lost) > 0 {
			g.dispatcher.RequeueUndelivered(c.Queue, lost)
			g.requeueUnreceived(c.Queue, lost)
			c.unwritten.RemoveAll(lost)
		}
		if c.detached {
			g.forget(c)
		} else {
			g.detach(c.ID, withBroker, func() {})
		}
	}
}

// appendUnwritten appends the no-ack deliveries that were lost on the way to a channel.
func (g *Group) appendUnwritten(lost []queue.Delivery, channel queue.ChannelID, r *resumingChannel) []queue.Delivery {
	for _, c := range g.consumers.byChannel[channel] {
		if !c.NoAck || c.detached {
			continue
		}
		for _, each := range r.lost(c.Queue, &c.unwritten) {
			for id := each.First; id <= each.Last; id++ {
				if d, ok := g.dispatcher.Resend(c.ID, id); ok {
					lost = append(lost, d)
				} else { // The message was already written to the client, and is settled.
					c.unwritten.Remove(entry.Range{First: id, Last: id})
				}
			}
		}
	}
	return lost
}
