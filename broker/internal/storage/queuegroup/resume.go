package queuegroup

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// When the lane between a leader and a gateway breaks, the gateway's session can resume. The
// gateway's clients keep their unacked messages, and other gateways notice nothing:
//
//  1. Suspend: the leader delivers nothing more to the gateway's channels.
//  2. BeginResume: the gateway has reconnected, and reports its channels, their consumers and
//     their messages.
//  3. FinishResume: if the gateway doesn't report a message that the leader has delivered, the
//     message was lost on the lane. The leader sends it again, to the same consumer. If the gateway
//     doesn't report a channel or consumer, that channel or consumer was closed meanwhile.
//
// The leader finds the lost deliveries by comparing the report with its own records. It keeps those in two places. The
// dispatcher knows which consumer holds each message that needs an ack. A no-ack delivery is listed in
// consumer.unwritten instead, until the gateway has written it to the client. For example, if the leader's record has
// the messages 1 to 5, and the gateway reports 1 to 3, then 4 and 5 were lost.

// resumingChannel holds a resuming gateway's report about one channel.
type resumingChannel struct {
	reported  bool                          // the gateway has mentioned the channel
	held      map[entry.QueueID]*idset.Set  // the messages that it has reported
	consumers map[queue.ConsumerID]struct{} // the consumers that it has reported
}

func (r *resumingChannel) has(q entry.QueueID, id entry.MessageID) bool {
	s := r.held[q]
	return s != nil && s.Has(id)
}

// lost takes messages that the leader has delivered, and returns those that the gateway has not reported.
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

// resumptions owns the steps Suspend, BeginResume and FinishResume. It keeps each session's report in
// sessionChannels.resuming.
type resumptions struct {
	replica     *replica.Replica
	consumers   *consumers
	sessions    *sessionLog
	absence     *absence
	requeues    *requeues
	deliveries  *deliveries
	attachments *attachments
	closings    *closings
	server      *gateway.Server
	cluster     Cluster // nil for an in-memory group
}

// Suspend stops deliveries to a gateway's channels until the gateway has resumed.
func (rs *resumptions) Suspend(from *gateway.Session) {
	if s, ok := from.Data().(*sessionChannels); ok && rs.replica.Dispatcher != nil {
		rs.replica.Dispatcher.Suspend(s.sorted()...)
	}
}

// BeginResume suspends a gateway's old session and transfers its channels to the new session.
func (rs *resumptions) BeginResume(next, old *gateway.Session) {
	rs.Suspend(old)
	s, ok := old.Data().(*sessionChannels)
	if !ok {
		return
	}
	next.SetData(s)
	s.gateway = next
	s.resuming = make(map[queue.ChannelID]*resumingChannel)
	for channel := range s.open {
		s.resuming[channel] = &resumingChannel{held: make(map[entry.QueueID]*idset.Set), consumers: make(map[queue.ConsumerID]struct{})}
	}
}

// FinishResume is called when a gateway has finished its report, even if the gateway is new to this
// leader. It resends the deliveries that were lost on the lane, and resumes delivering.
//
// The steps are:
//
//  1. Record that the session is back (sessionLog, absence).
//  2. Go through the channels. One that is not in s.resuming was opened since the lane broke, and has lost nothing. Of
//     the others, close those that the gateway has not reported. The rest are "resumed", and lose only their cancelled
//     consumers.
//  3. Find the resumed channels' lost deliveries that need an ack. Requeue those whose consumer is gone.
//  4. Find their lost no-ack deliveries.
//  5. Send the lost deliveries again.
func (rs *resumptions) FinishResume(from *gateway.Session) {
	// Step 1. The leader believes this session's claims to messages, and its broker stops counting as absent.
	rs.sessions.trust(from)
	rs.absence.noteResumed()
	if rs.cluster != nil && !rs.server.Recovering() {
		// The gateway's broker may have just started, and its replica then doesn't know the time on the group's
		// clock. Each entry carries that time, so submit an empty one.
		rs.replica.Loop.SubmitInternal(&raftgroup.Submission{Ops: raftgroup.TakeOps()})
	}
	s, ok := from.Data().(*sessionChannels)
	if !ok {
		return // The session has had no channel in this group.
	}
	// The log must list each session that may get messages, so that the next leader waits for its report.
	if len(s.open) > 0 {
		rs.sessions.logSession(from)
	}
	// Step 2.
	reports := s.resuming
	s.resuming = nil
	var opened []queue.ChannelID
	for _, channel := range s.sorted() {
		if reports[channel] == nil {
			opened = append(opened, channel)
		}
	}
	// Without callbacks, Resume only lets the channels get deliveries again.
	rs.replica.Dispatcher.Resume(opened, nil, nil)
	var resumed []queue.ChannelID
	for _, channel := range slices.Sorted(maps.Keys(reports)) {
		switch {
		case !s.isOpen(channel): // A MsgClose has closed it already.
		case !reports[channel].reported: // The channel was closed meanwhile.
			delete(s.open, channel)
			rs.closings.closeChannel(channel, notByClient, func() {})
		default:
			resumed = append(resumed, channel)
			rs.removeCancelled(channel, reports[channel])
		}
	}
	rs.closings.finishClosing()
	// Step 3.
	has := func(channel queue.ChannelID, q entry.QueueID, id entry.MessageID) bool {
		return reports[channel].has(q, id)
	}
	var lost []queue.Delivery
	resend := func(d queue.Delivery) { lost = append(lost, d) }
	// Dispatcher.Resume asks "has" about each unacked message. It passes a lost delivery to "resend", or returns it if
	// its consumer is detached. takeBack only calls Resume twice, for clients' channels and for links' channels, and
	// joins the results.
	unreceived := rs.requeues.takeBack(resumed, func(channels ...queue.ChannelID) []queue.Change {
		return rs.replica.Dispatcher.Resume(channels, has, resend)
	})
	rs.requeues.requeue(unreceived, rs.requeues.requeueUnreceived)
	// Steps 4 and 5.
	for _, channel := range resumed {
		lost = rs.appendUnwritten(lost, channel, reports[channel])
	}
	if len(lost) > 0 {
		rs.deliveries.send(s.gateway, lost)
	}
}

// removeCancelled compares the leader's consumers of a channel with those that the gateway has reported.
//
// A consumer is "detached" if the leader has stopped delivering to it, but still keeps its record. It is also
// "expelled" if the reason is a relocation of its queue, and its connection has yet to follow that queue:
//
//	detached  reported  meaning                                  action
//	no        yes       it goes on                               none
//	no        no        its cancel has not reached the leader    detach it
//	yes       yes       it is expelled, or it is ending          forget it, unless it is expelled
//	yes       no        it has ended on both sides               forget it, even if it was expelled
//
// In the last three cases the consumer gets no more deliveries, so its lost no-ack deliveries are requeued. Its record
// stays until the gateway has written those that did arrive: see consumers.forget.
func (rs *resumptions) removeCancelled(channel queue.ChannelID, r *resumingChannel) {
	for _, c := range slices.Clone(rs.consumers.byChannel[channel]) {
		_, reported := r.consumers[c.ID]
		c.expelled = c.expelled && reported
		if !c.detached && reported {
			continue
		}
		if lost := r.lost(c.Queue, &c.unwritten); len(lost) > 0 {
			rs.replica.Dispatcher.RequeueUndelivered(c.Queue, lost)
			rs.requeues.requeueUnreceived(c.Queue, lost)
			c.unwritten.RemoveAll(lost)
		}
		if c.detached {
			rs.consumers.forget(c)
		} else {
			rs.attachments.detach(c.ID, notByClient, func() {})
		}
	}
}

// appendUnwritten appends the no-ack deliveries that were lost on the way to a channel.
func (rs *resumptions) appendUnwritten(lost []queue.Delivery, channel queue.ChannelID, r *resumingChannel) []queue.Delivery {
	for _, c := range rs.consumers.byChannel[channel] {
		if !c.NoAck || c.detached {
			continue
		}
		for _, each := range r.lost(c.Queue, &c.unwritten) {
			for id := each.First; id <= each.Last; id++ {
				if d, ok := rs.replica.Dispatcher.Resend(c.ID, id); ok {
					lost = append(lost, d)
				} else { // The message was already written to the client, and is settled.
					c.unwritten.Remove(entry.Range{First: id, Last: id})
				}
			}
		}
	}
	return lost
}
