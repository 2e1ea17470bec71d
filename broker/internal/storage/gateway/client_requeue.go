package gateway

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// Failed names those unacked messages of a closing channel whose deliveries count as failed, and so count against
// the delivery limit. The channel's other messages are requeued with the reason queue.Released, which doesn't count.
// A nil Failed stands for all messages, and an empty one for none.
type Failed map[entry.QueueID]*idset.Set

// Add adds a message. REQUIRES: f is not nil.
func (f Failed) Add(q entry.QueueID, id entry.MessageID) {
	if f[q] == nil {
		f[q] = new(idset.Set)
	}
	f[q].Add(id)
}

// among returns those of a queue's messages that have failed.
func (f Failed) among(q entry.QueueID, ranges []entry.Range) []entry.Range {
	switch {
	case f == nil:
		return slices.Clone(ranges)
	case f[q] == nil:
		return nil
	}
	return f[q].Intersect(ranges)
}

// requeueUnacked submits ops that requeue a closed channel's unacked messages. It leaves out the rejected messages,
// which stay with the channel until they are dead-lettered.
//
// The leader would also requeue the messages when the channel is closed. But if that leader failed first, the next
// one would not know that they had been delivered. A submission, in contrast, is sent again to each new leader.
func (cs *clientSession) requeueUnacked(id queue.ChannelID, failed Failed) {
	ch := cs.channels[id]
	if ch == nil {
		return
	}
	ch.closed = true
	// The end of a link's channel, such as a shovel's, counts as a failure for none of its messages.
	if ch.ofLink {
		failed = Failed{}
	}
	rejected := cs.calls.rejected(id)
	s := &Submission{Ops: raftgroup.TakeOps(), NoTimeout: true}
	// The op Return is a requeue with a reason. It has nothing to do with basic.return.
	requeue := func(q entry.QueueID, why queue.Reason, ranges []entry.Range) {
		if len(ranges) > 0 {
			s.Ops = queue.AppendReturn(s.Ops, q, why, ranges)
			s.Settlements = append(s.Settlements, groupmsg.Settlement{Channel: id, Queue: q, Ranges: ranges, Requeued: true})
		}
	}
	for _, q := range slices.Sorted(maps.Keys(ch.unacked)) {
		// Leave out the rejected messages. Split the rest into those that count as failed, and those that don't.
		held := ch.unacked[q].Clone()
		held.RemoveAll(rejected[q])
		counted := failed.among(q, held.Ranges())
		held.RemoveAll(counted)
		requeue(q, queue.Failed, counted)
		requeue(q, queue.Released, held.Ranges())
	}
	if len(s.Settlements) > 0 {
		cs.submit(s)
	} else {
		raftgroup.GiveOps(s.Ops) // Return the unused buffer to its pool.
	}
	cs.channels.forgetClosed(id)
}
