package gateway

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// GiveUp is told that the group's only copy went with its broker, and that the group's
// queues are unregistered. All that waits for the group ends as if its queues were deleted,
// and so does what comes until a broker of that name can be reached again.
func (c *Client) GiveUp() {
	c.mu.Lock()
	c.mu.gone = c.mu.err == nil && c.mu.state == disconnected // Else it is back.
	c.mu.Unlock()
	c.endGone()
}

// IsGone reports whether the group was given up.
func (c *Client) IsGone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.gone
}

// endGone ends what waits for a group that was given up. Its submissions succeed, as do
// publishes and acks of messages whose queue was deleted.
func (c *Client) endGone() {
	c.mu.Lock()
	if !c.mu.gone {
		c.mu.Unlock()
		return
	}
	unconfirmed, calls := c.mu.unconfirmed, c.mu.calls.all
	c.mu.unconfirmed, c.mu.firstSeq = nil, c.mu.lastSeq+1
	c.mu.calls, c.mu.callOrder = callTable{}, nil
	cancelled := c.mu.consumers.all
	c.mu.consumers = consumerTable{}
	for id, ch := range c.mu.channels {
		ch.unacked, ch.by = make(map[entry.QueueID]*idset.Set), make(map[entry.QueueID]queue.ConsumerID)
		c.forgetClosed(id)
	}
	c.mu.Unlock()
	for _, s := range unconfirmed {
		if s != nil {
			s.end(raftgroup.Outcome{})
		}
	}
	for _, n := range slices.Sorted(maps.Keys(calls)) {
		w := calls[n]
		delete(cancelled, w.message.Consumer.ID) // It is being attached or detached.
		w.answer(w.message.noQueue())
	}
	for _, id := range slices.Sorted(maps.Keys(cancelled)) {
		if f := cancelled[id]; !f.detached {
			f.to.Cancelled(id)
		}
	}
}

// noQueue is the answer to a call about queues that are not there.
func (m *Message) noQueue() *Message {
	reply := &Message{Kind: MsgReply, Call: m.Call, Code: ReplyNoQueue}
	if m.Kind == MsgCount {
		reply.Numbers = make([]uint64, countFields*len(m.Numbers))
	}
	return reply
}
