package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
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
	how  parting // whether the client or its broker has ended the channel
	done func()
	gone []*consumer // the consumers that end with the channel; set by removeChannels
}

// closings owns the channels that are about to close.
type closings struct {
	replica    *replica.Replica
	consumers  *consumers
	requeues   *requeues
	autoDelete *autoDelete

	waiting []closingChannel
}

// follow runs when this broker stops leading.
func (cl *closings) follow() { cl.waiting = nil }

// closeChannel schedules a close: the next call of finishClosing closes the channel and runs the
// callback.
func (cl *closings) closeChannel(channel queue.ChannelID, how parting, done func()) {
	cl.waiting = append(cl.waiting, closingChannel{id: channel, how: how, done: done})
}

// finishClosing detaches the consumers of the closing channels and requeues their messages.
func (cl *closings) finishClosing() {
	if len(cl.waiting) > 0 {
		closed, requeued := cl.removeChannels()
		// Before a gateway closes a channel, it requeues all messages that it has received for that channel. So the
		// messages that remain here never reached the gateway, and don't count as failed deliveries.
		cl.requeues.requeue(requeued, cl.requeues.requeueUnreceived)
		cl.channelsGone(closed)
	}
}

// removeChannels removes the closing channels with their consumers. It returns the channels, and
// the messages that the caller must requeue.
func (cl *closings) removeChannels() (closed []closingChannel, requeued []abandoned) {
	closed, cl.waiting = cl.waiting, nil
	ids := make([]queue.ChannelID, len(closed))
	for i := range closed {
		ids[i] = closed[i].id
	}
	// The dispatcher closes the channels, and takeBack collects their unacked messages.
	requeued = cl.requeues.takeBack(ids, cl.replica.Dispatcher.CloseChannels)
	for i, id := range ids {
		for _, c := range cl.consumers.removeChannel(id) {
			// No-ack deliveries that were never written to the client's socket are requeued too.
			if unwritten := c.unwritten.Ranges(); len(unwritten) > 0 {
				cl.replica.Dispatcher.RequeueUndelivered(c.Queue, unwritten)
				requeued = append(requeued, abandoned{Change: queue.Change{Queue: c.Queue, Ranges: unwritten}})
			}
			c.unwritten = idset.Set{}
			// A detached consumer has already left its queue, for example by basic.cancel. Only its record remained.
			if !c.detached {
				closed[i].gone = append(closed[i].gone, c)
			}
		}
	}
	return closed, requeued
}

// channelsGone calls autoDelete.consumerGone once for each queue that lost consumers, and calls each channel's
// callback. consumerGone may delete an auto-delete queue, so the callback of the channel that had the queue's last
// consumer waits for it.
func (cl *closings) channelsGone(closed []closingChannel) {
	last := make(map[entry.QueueID]*consumer)
	for _, ch := range closed {
		for _, c := range ch.gone {
			last[c.Queue] = c
		}
	}
	for _, ch := range closed {
		// The callback runs after one call of Done for each consumer, and one after the loop. The extra call covers
		// a channel without consumers.
		wait := base.NewCountdown(len(ch.gone)+1, ch.done)
		for _, c := range ch.gone {
			if last[c.Queue] == c {
				cl.autoDelete.consumerGone(c, ch.how, wait.Done)
			} else {
				wait.Done()
			}
		}
		wait.Done()
	}
}
