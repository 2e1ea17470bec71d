package gateway

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file passes the state of a moving queue from one Client to another: see Moves.

// AwaitRequests waits until the group has answered the requests from before a queue's hold, and every
// replica has stored the earlier submissions. It doesn't wait for the calls that can last long: see call.mayLast.
//
// The end of a channel names no queue, but it may delete an auto-delete queue. So each earlier one is awaited too.
func (c *Client) AwaitRequests(ctx context.Context, held entry.QueueID) error {
	c.mu.Lock()
	last := c.mu.calls.last
	c.mu.Unlock()
	isEarlierEnd := func(w *call) bool { return is[groupmsg.Close](w) && w.number <= last }
	isAwaited := func(w *call) bool { return !w.mayLast() && w.queue == held }
	for {
		c.mu.Lock()
		calls := slices.Collect(maps.Values(c.mu.calls.all))
		hasCalls := slices.ContainsFunc(calls, isAwaited) || slices.ContainsFunc(calls, isEarlierEnd)
		c.mu.Unlock()
		// This result follows the earlier answers, so their callbacks have ended too.
		if err := c.AwaitAll(ctx); err != nil || !hasCalls {
			return err
		}
	}
}

// movedPause is how long a Client waits before it repeats a call that has got ErrMoved.
const movedPause = 20 * time.Millisecond

// repeatSoon keeps a call that a group has answered with ErrMoved, and sends it again after a pause. By then the move
// may be cancelled, or passOn has taken the call to the new group. The call may be nil. REQUIRES: mu held.
func (c *Client) repeatSoon(w *call) {
	if w == nil {
		return
	}
	number, greeting := w.number, c.mu.link.greetings
	c.AfterFunc(movedPause, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.mu.calls.all[number] == w && c.mu.link.greetings == greeting { // A resuming session has repeated it already.
			c.mu.link.sendMessage(w.message())
		}
	})
}

// cancelAndUnlock ends a consumer that the leader has cancelled. REQUIRES: mu held.
//
// A partitioned broker may resume its session in a group that has dropped a moved queue, before its topology shows
// that move. The queue is still held here then. So the cancellation waits for the end of the hold, and has no effect if
// passOn has taken the consumer away by then.
func (c *Client) cancelAndUnlock(id queue.ConsumerID, released *move) {
	cancelled := c.mu.consumers.all[id]
	if mv := c.Moves.detour(c, c.mu.consumers.queueOf(id), released); cancelled != nil && mv != nil && mv.isHeld() {
		c.mu.Unlock()
		mv.follow(func(_ *Client, released *move) {
			c.mu.Lock()
			c.cancelAndUnlock(id, released)
		})
		return
	}
	c.mu.consumers.remove(id)
	c.mu.Unlock()
	if cancelled != nil {
		cancelled.tellCancelled()
	}
}

// passOn gives another Client a queue's consumers, unacked messages and pending calls. That Client reports them to its
// leader. The first Client drops the deliveries that it gets for those consumers from now on, as after a broken lane.
// The last argument is the epoch of Config.Pause in which the queue's hold began.
//
// Only the goroutine that calls Moves.Transfer locks two Clients, so their order doesn't matter.
func passOn(q entry.QueueID, from, to *Client, heldIn uint32) {
	from.mu.Lock()
	defer from.mu.Unlock()
	to.mu.Lock()
	defer to.mu.Unlock()
	if from.mu.err != nil || to.mu.err != nil {
		return
	}
	to.mu.ownerships.inherit(&from.mu.ownerships, q)
	consumers, channels := from.mu.takeQueue(q, to)
	for id, f := range base.InKeyOrder(consumers.all) {
		to.mu.consumers.put(id, f)
	}
	for id, part := range channels {
		to.mu.channels.open(id).add(q, part)
	}
	calls := from.mu.calls.takeOf(q)
	for _, w := range calls {
		// The leader would deliver to a reported consumer at once, before its client has got the answer to this call.
		if is[groupmsg.Attach](w) {
			consumers.remove(w.subject.Consumer)
		}
	}
	report := newChannelReport(channels, &to.mu.link)
	report.sendConsumers(consumers, nil)
	report.sendChannels()
	for _, w := range calls {
		to.callLocked(w)
	}
	// After a pause of this process, the new group may have given up on the report, and delivered the messages again.
	// Only a resuming session learns which of them its channels still own.
	if len(channels) > 0 && from.Pause.Epoch() != heldIn {
		to.mu.ownerships.epoch = min(to.mu.ownerships.epoch, heldIn)
		if to.mu.link.state != disconnected {
			to.mu.resume()
		}
	}
}

// takeQueue removes a queue's consumers and unacked messages. It returns the consumers, and the queue's part of each
// channel. The channels stay, with a note of the other Client.
func (cs *clientSession) takeQueue(q entry.QueueID, to *Client) (*consumerTable, channelTable) {
	consumers, channels := new(consumerTable), make(channelTable)
	takePart := func(id queue.ChannelID) *channel {
		ch := cs.channels.open(id)
		if channels[id] == nil {
			channels[id] = ch.take(q)
			ch.noteOther(to)
		}
		return ch
	}
	for id, f := range base.InKeyOrder(cs.consumers.all) {
		if f.Queue == q {
			cs.consumers.noteMoved(takePart(f.Channel), id, q)
			consumers.put(id, f)
			cs.consumers.remove(id)
		}
	}
	for id, ch := range cs.channels {
		if s := ch.unacked[q]; s != nil && !s.Empty() {
			takePart(id)
		}
	}
	// A channel that was closed has stayed only for its rejections.
	for id := range base.InKeyOrder(channels) {
		if cs.channels.forgetClosed(id) {
			cs.link.send(groupmsg.Close{Channel: id})
		}
	}
	return consumers, channels
}

// followForChannel is move.follow for a request that gives a channel messages: a Get, or the Attach of the given
// consumer. The channel's end at this Client must then reach the other Client too. If the channel ends while the
// request waits, the callback "closed" runs instead of the request.
//
// REQUIRES: mu held. The method unlocks it.
func (c *Client) followForChannel(mv *move, id queue.ChannelID, consumer queue.ConsumerID, repeat request, closed func()) {
	ch := c.mu.channels.open(id)
	if !slices.Contains(ch.followed, mv.queue) {
		ch.followed = append(ch.followed, mv.queue)
	}
	if consumer != 0 {
		c.mu.consumers.noteMoved(ch, consumer, mv.queue)
	}
	c.mu.Unlock()
	mv.follow(func(to *Client, released *move) {
		c.mu.Lock()
		isOpen, prefetch := c.mu.channels[id] == ch && !ch.closed, ch.prefetch
		if to != c {
			ch.noteOther(to)
		}
		c.mu.Unlock()
		if !isOpen {
			closed()
			return
		}
		if prefetch > 0 {
			to.Limit(id, prefetch)
		}
		repeat(to, released)
	})
}

// Locate returns where a message's body is now, if its queue has moved since this Client's group, or another one,
// delivered it. The result "found" is false if the queue has not moved, or has lost the message.
func (c *Client) Locate(ctx context.Context, q entry.QueueID, id entry.MessageID) (in entry.GroupID, ref entry.Ref, found bool) {
	if c.Moves.find(q) == nil {
		return 0, ref, false
	}
	var sent *call
	reply, err := awaitAnswer(ctx, groupmsg.Locate{Queue: q, Message: id}, func(w *call) {
		sent = w
		c.call(w, nil)
	})
	places, _ := reply.Places()
	if err != nil || len(places.Refs) == 0 {
		return 0, ref, false
	}
	return sent.at.Load().Group, places.Refs[0], true
}
