package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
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
	s.resuming = make(channelReports)
	for channel := range s.open {
		s.resuming[channel] = newResumingChannel()
	}
}

// FinishResume is called when a gateway has finished its report, even if the gateway is new to this
// leader. It resends the deliveries that were lost on the lane, and resumes delivering.
func (rs *resumptions) FinishResume(from *gateway.Session) {
	rs.sessions.trust(from)
	rs.absence.noteResumed()
	rs.shareClock()
	s, ok := from.Data().(*sessionChannels)
	if !ok {
		return // The session has had no channel in this group.
	}
	// The log must list each session that may get messages, so that the next leader waits for its report.
	if len(s.open) > 0 {
		rs.sessions.logSession(from)
	}
	reports := s.resuming
	s.resuming = nil

	rs.startNewChannels(s, reports)
	remaining := rs.removeUnreported(s, reports)
	lost := rs.resumeChannels(remaining, reports)
	for _, channel := range remaining {
		lost = rs.appendLostNoAcks(lost, channel, reports[channel])
	}
	if len(lost) > 0 {
		rs.deliveries.send(s.gateway, lost)
	}
}

// shareClock submits an empty entry, because each entry carries the time on the group's clock. A resuming gateway's
// broker may have just started, and its replica then doesn't know that time.
func (rs *resumptions) shareClock() {
	if rs.cluster != nil && !rs.server.Recovering() {
		rs.replica.Loop.SubmitInternal(&raftgroup.Submission{Ops: raftgroup.TakeOps()})
	}
}

// startNewChannels begins the deliveries to the channels that the leader didn't know before the session began to
// resume. They have lost nothing.
func (rs *resumptions) startNewChannels(s *sessionChannels, reports channelReports) {
	var opened []queue.ChannelID
	for _, channel := range s.sorted() {
		if reports[channel] == nil {
			opened = append(opened, channel)
		}
	}
	rs.replica.Dispatcher.Resume(opened, nil, nil)
}

// removeUnreported removes the channels and the consumers that have ended while the lane was broken. Of the channels
// that the leader knew before, it returns those that remain.
func (rs *resumptions) removeUnreported(s *sessionChannels, reports channelReports) (remaining []queue.ChannelID) {
	for channel, report := range base.InKeyOrder(reports) {
		switch {
		case !s.isOpen(channel): // A Close has closed it already.
		case !report.reported:
			delete(s.open, channel)
			rs.closings.closeChannel(channel, notByClient, func() {})
		default:
			remaining = append(remaining, channel)
			rs.removeCancelled(channel, report)
		}
	}
	rs.closings.finishClosing()
	return remaining
}

// resumeChannels lets channels get deliveries again. It returns their lost deliveries that need an ack, except for
// those whose consumer is gone, which it requeues.
func (rs *resumptions) resumeChannels(channels []queue.ChannelID, reports channelReports) (lost []queue.Delivery) {
	noteLost := func(d queue.Delivery) { lost = append(lost, d) }
	resume := func(some ...queue.ChannelID) []queue.Change {
		return rs.replica.Dispatcher.Resume(some, reports.has, noteLost)
	}
	withoutConsumer := rs.requeues.takeBack(channels, resume)
	rs.requeues.requeue(withoutConsumer, rs.requeues.requeueUnreceived)
	return lost
}

// removeCancelled ends a channel's consumers that get no more deliveries: those that the gateway has not reported, and
// those that the leader has detached. Such a consumer's record may stay for a while: see consumers.forget.
func (rs *resumptions) removeCancelled(channel queue.ChannelID, r *resumingChannel) {
	for _, c := range slices.Clone(rs.consumers.byChannel[channel]) {
		_, reported := r.consumers[c.ID]
		switch {
		case c.detached:
			rs.requeueLostNoAcks(c, r)
			rs.consumers.forget(c)
		case !reported: // Its cancel has not reached the leader.
			rs.requeueLostNoAcks(c, r)
			rs.attachments.detach(c.ID, notByClient, func() {})
		}
	}
}

// requeueLostNoAcks requeues the no-ack deliveries that were lost on the way to a consumer.
func (rs *resumptions) requeueLostNoAcks(c *consumer, r *resumingChannel) {
	if lost := r.lost(c.Queue, &c.unwritten); len(lost) > 0 {
		rs.replica.Dispatcher.RequeueUndelivered(c.Queue, lost)
		rs.requeues.requeueUnreceived(c.Queue, lost)
		c.unwritten.RemoveAll(lost)
	}
}

// appendLostNoAcks appends the no-ack deliveries that were lost on the way to a channel.
func (rs *resumptions) appendLostNoAcks(
	lost []queue.Delivery, channel queue.ChannelID, r *resumingChannel,
) []queue.Delivery {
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
