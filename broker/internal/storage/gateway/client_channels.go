package gateway

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// channelTable owns the unacked messages of this broker's channels. Client.mu guards it.
type channelTable map[queue.ChannelID]*channel

// channel is an AMQP channel's state in this group.
type channel struct {
	prefetch uint32
	ofLink   bool // the channel belongs to a link, such as a shovel, and not to a client
	// closed marks a closed channel, which is kept until its rejected messages are dead-lettered.
	closed  bool
	unacked map[entry.QueueID]*idset.Set
	// The next two fields say which consumer received each unacked message. Most channels have one consumer for a
	// queue, so the field "by" names one receiver for each queue. The field "others" lists the messages that went to
	// any other receiver.
	by     map[entry.QueueID]queue.ConsumerID
	others map[entry.QueueID]map[entry.MessageID]queue.ConsumerID // has no empty maps

	// These fields are set once a queue of the channel has moved: see Moves.
	otherClients   []*Client          // they have state of the channel, so they must learn of its limit and its end
	followed       []entry.QueueID    // a Get or an Attach of the channel has followed these queues
	movedConsumers []queue.ConsumerID // the channel's keys in consumerTable.moved
}

func (ch *channel) noteOther(c *Client) {
	if !slices.Contains(ch.otherClients, c) {
		ch.otherClients = append(ch.otherClients, c)
	}
}

// take removes the channel's unacked messages from a queue, and returns a channel that has only those.
func (ch *channel) take(q entry.QueueID) *channel {
	part := newChannel()
	part.add(q, ch)
	delete(ch.unacked, q)
	delete(ch.by, q)
	delete(ch.others, q)
	return part
}

// add gives the channel the settings of another one, and that one's unacked messages from a queue.
func (ch *channel) add(q entry.QueueID, from *channel) {
	ch.prefetch, ch.ofLink, ch.closed = from.prefetch, from.ofLink, from.closed
	if unacked := from.unacked[q]; unacked != nil {
		ch.unacked[q], ch.by[q] = unacked, from.by[q]
	}
	if others := from.others[q]; others != nil {
		base.Put(&ch.others, q, others)
	}
}

func newChannel() *channel {
	return &channel{unacked: make(map[entry.QueueID]*idset.Set), by: make(map[entry.QueueID]queue.ConsumerID)}
}

// byGet is the receiver of the messages that a channel has taken with basic.get.
const byGet queue.ConsumerID = 0

// open returns a channel's state, creating it if needed.
func (t channelTable) open(id queue.ChannelID) *channel {
	ch := t[id]
	if ch == nil {
		ch = newChannel()
		t[id] = ch
	}
	return ch
}

// delivered records a delivery as unacked. The receiver is its consumer, or byGet.
func (t channelTable) delivered(d *queue.Delivery, receiver queue.ConsumerID) {
	ch := t.open(d.Channel)
	s := ch.unacked[d.Queue]
	if s == nil {
		s = &idset.Set{}
		ch.unacked[d.Queue] = s
	}
	if s.Empty() {
		ch.by[d.Queue] = receiver
	} else if ch.by[d.Queue] != receiver {
		others := ch.others[d.Queue]
		// base.Put creates a map that is still nil, so the inner map must be stored again.
		base.Put(&others, d.Message, receiver)
		base.Put(&ch.others, d.Queue, others)
	}
	s.Add(d.Message)
}

// settled removes settled messages from their channel's unacked set. For an ordinary settlement, it runs before the
// Client sends the submission. A settlement with the flag Dependent takes effect only if the earlier ops of its
// submission succeed. For such a settlement, this method runs only after the group has removed the messages.
func (t channelTable) settled(n groupmsg.Settlement) { t.remove(n.Channel, n.Queue, n.Ranges) }

// settleDependent takes the messages of dependent acks from their channel, if the group has removed them.
func (t channelTable) settleDependent(s *Submission, o raftgroup.Outcome) {
	if o.Err != nil || queue.HasSkippedAcks(o.Ops) {
		return
	}
	for _, n := range s.Settlements {
		if n.Dependent {
			t.settled(n)
		}
	}
}

// withoutRedelivered returns the settlements for a submission that is sent again. A prompt requeue may have brought its
// messages back to their channel already. The result leaves those out, or the leader would take the new deliveries
// from the channel. Their op still raises the delivery counts.
func (t channelTable) withoutRedelivered(settlements []groupmsg.Settlement) []groupmsg.Settlement {
	settlements = slices.Clone(settlements) // A former leader on this broker may still read them.
	for i, n := range settlements {
		ch := t[n.Channel]
		if !n.IsPrompt || ch == nil || ch.unacked[n.Queue] == nil {
			continue
		}
		var rest idset.Set
		for _, r := range n.Ranges {
			rest.AddRange(r)
		}
		rest.RemoveAll(ch.unacked[n.Queue].Intersect(n.Ranges))
		settlements[i].Ranges = rest.Ranges()
	}
	return settlements
}

// remove forgets unacked messages of a channel, if the channel is known.
func (t channelTable) remove(id queue.ChannelID, q entry.QueueID, ranges []entry.Range) {
	if ch := t[id]; ch != nil {
		for _, r := range ranges {
			ch.remove(q, r)
		}
	}
}

// keptQueues bounds how many empty unacked sets a channel keeps. Keeping a set saves an allocation
// on the queue's next delivery.
const keptQueues = 16

// remove forgets a range of a queue's unacked messages, and their receivers.
func (ch *channel) remove(q entry.QueueID, r entry.Range) {
	s := ch.unacked[q]
	if s == nil {
		return
	}
	s.Remove(r)
	if others := ch.others[q]; others != nil {
		for id := r.First; id <= r.Last && len(others) > 0; id++ {
			delete(others, id)
		}
		if len(others) == 0 {
			delete(ch.others, q)
		}
	}
	if s.Empty() && len(ch.unacked) > keptQueues {
		delete(ch.unacked, q)
		delete(ch.by, q)
	}
}

// byReceiver returns a queue's unacked messages by the consumers that received them.
func (ch *channel) byReceiver(q entry.QueueID) map[queue.ConsumerID][]entry.Range {
	rest := ch.unacked[q].Clone()
	held := make(map[queue.ConsumerID][]entry.Range)
	for id, receiver := range base.InKeyOrder(ch.others[q]) {
		held[receiver] = entry.AppendID(held[receiver], id)
		rest.Remove(entry.Range{First: id, Last: id})
	}
	if !rest.Empty() {
		held[ch.by[q]] = rest.Ranges()
	}
	return held
}

// forgetClosed forgets a closed channel that has nothing unacked, and reports whether it
// did.
func (t channelTable) forgetClosed(id queue.ChannelID) bool {
	ch := t[id]
	if ch == nil || !ch.closed {
		return false
	}
	for _, s := range ch.unacked {
		if !s.Empty() {
			return false
		}
	}
	delete(t, id)
	return true
}

// unackedByReceiver returns all unacked messages, by channel, queue and consumer. A new leader needs the
// consumer to count each message against the right prefetch.
func (t channelTable) unackedByReceiver() map[OwnershipKey]map[queue.ConsumerID][]entry.Range {
	all := make(map[OwnershipKey]map[queue.ConsumerID][]entry.Range)
	for id, ch := range t {
		for q, s := range ch.unacked {
			if !s.Empty() {
				all[OwnershipKey{id, q}] = ch.byReceiver(q)
			}
		}
	}
	return all
}
