package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// To find the messages of a closed channel, the dispatcher walks all unacked messages of the queues
// involved. One walk serves any number of channels, so consecutive closes are handled together. The
// walk happens at the end of the round, or before the next request that could observe those channels.

// closingChannel is a channel that waits for finishClosing.
type closingChannel struct {
	id   queue.ChannelID
	how  parting
	done func()
	gone []*consumer // set by removeChannels
}

// closeChannel schedules a close: the next call of finishClosing closes the channel and runs the
// callback.
func (g *Group) closeChannel(channel queue.ChannelID, how parting, done func()) {
	g.closing = append(g.closing, closingChannel{id: channel, how: how, done: done})
}

// finishClosing detaches the consumers of the closing channels and requeues their messages.
func (g *Group) finishClosing() {
	if len(g.closing) > 0 {
		closed, requeued := g.removeChannels()
		g.requeue(requeued, g.requeueUnreceived)
		g.channelsGone(closed)
	}
}

// Release removes the channels and consumers of a gateway whose broker is gone. One log entry both
// requeues their messages and removes the gateway's session from the log. Another consumer gets one
// of these messages only after that entry is committed. From then on, every later leader knows that
// the session was dropped.
func (g *Group) Release(from *gateway.Session) {
	g.finishClosing() // Other gateways' channels were closed in order.
	g.loop.Flush()
	lost := make(map[entry.QueueID]bool)
	for _, channel := range g.channelsOf(from).sorted() {
		for _, c := range g.consumers.byChannel[channel] {
			if c.isActiveClient() {
				lost[c.Queue] = true
				g.absence.miss(c.Queue)
			}
		}
		g.holdTurnsOf(channel)
		g.closeChannel(channel, withBroker, func() {})
	}
	closed, requeued := g.removeChannels()
	g.expectReturn(func(q entry.QueueID) bool { return lost[q] })
	g.beginAbsenceGrace()
	g.traceAbandoned(requeued)
	g.unlogSession(from)
	g.requeue(requeued, g.requeueLost)
	if len(g.ownOps) > 0 { // Ops are left only if g.requeue had nothing to propose.
		g.proposeOwn()
	}
	g.channelsGone(closed)
}

// removeChannels removes the closing channels with their consumers. It returns the channels, and
// the messages that the caller must requeue.
func (g *Group) removeChannels() (closed []closingChannel, requeued []abandoned) {
	closed, g.closing = g.closing, nil
	ids := make([]queue.ChannelID, len(closed))
	for i := range closed {
		ids[i] = closed[i].id
	}
	requeued = g.takeBack(ids, g.dispatcher.CloseChannels)
	for i, id := range ids {
		for _, c := range g.consumers.removeChannel(id) {
			if unwritten := c.unwritten.Ranges(); len(unwritten) > 0 {
				g.dispatcher.RequeueUndelivered(c.Queue, unwritten)
				requeued = append(requeued, abandoned{Change: queue.Change{Queue: c.Queue, Ranges: unwritten}})
			}
			c.unwritten = idset.Set{}
			if !c.detached {
				closed[i].gone = append(closed[i].gone, c)
			}
		}
	}
	return closed, requeued
}

// channelsGone calls consumerGone once for each queue that lost consumers, and calls each channel's
// callback. If a channel had a queue's last consumer, its callback waits for consumerGone.
func (g *Group) channelsGone(closed []closingChannel) {
	last := make(map[entry.QueueID]*consumer)
	for _, ch := range closed {
		for _, c := range ch.gone {
			last[c.Queue] = c
		}
	}
	for _, ch := range closed {
		wait := base.NewCountdown(len(ch.gone)+1, ch.done)
		for _, c := range ch.gone {
			if last[c.Queue] == c {
				g.consumerGone(c, ch.how, wait.Done)
			} else {
				wait.Done()
			}
		}
		wait.Done()
	}
}
