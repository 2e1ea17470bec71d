package groupmsg

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// In this file, each request is followed by the content of its Reply, if that has one.

// Attach attaches a consumer. When a gateway resumes its session, it sends Attach with the call number 0, and gets
// Cancelled if the attach fails.
type Attach struct {
	Consumer queue.Consumer
	// Uncredited counts the consumer's deliveries that are not yet written to the socket.
	Uncredited int
	// Held lists the consumer's unacked messages or, for a no-ack consumer, its unwritten messages.
	Held []entry.Range
}

func (a Attach) frame() frame {
	return frame{kind: kindAttach, consumer: a.Consumer, n: uint64(a.Uncredited), ranges: a.Held}
}

// Attached answers an Attach. The leader also sends it, with the call number 0, when the precedence changes.
type Attached struct {
	Consumer queue.ConsumerID
	// Precedence is the consumer's rank in the choice of a single active consumer.
	Precedence uint64
	Err        error
}

func (a Attached) Reply() *Reply {
	r := NewReply(a.Err)
	r.packed.consumer = queue.Consumer{ID: a.Consumer, Precedence: a.Precedence}
	return r
}

// Attached may be called for any reply. The consumer is 0 unless the reply answers an Attach.
func (r *Reply) Attached() Attached {
	return Attached{Consumer: r.packed.consumer.ID, Precedence: r.packed.consumer.Precedence, Err: r.Err()}
}

// Detach detaches a consumer.
type Detach struct{ Consumer queue.ConsumerID }

// TimeOut tells the leader that a consumer has not acked in time (a consumer timeout). The leader stops delivering to
// the consumer, and its reply follows the last delivery. The caller then requeues the consumer's messages, and detaches
// it.
type TimeOut struct {
	Queue entry.QueueID
	// Consumer is 0 if the messages came from basic.get, or if their consumer is detached already.
	Consumer queue.ConsumerID
}

// timeOutFlag marks a TimeOut, which shares its kind with Detach.
const timeOutFlag = 2

func (d Detach) frame() frame {
	return frame{kind: kindDetach, consumer: queue.Consumer{ID: d.Consumer}}
}

func (t TimeOut) frame() frame {
	return frame{kind: kindDetach, consumer: queue.Consumer{ID: t.Consumer, Queue: t.Queue}, n: 1 << timeOutFlag}
}

func (f *frame) detach() Body {
	if f.flag(timeOutFlag) {
		return TimeOut{Queue: f.consumer.Queue, Consumer: f.consumer.ID}
	}
	return Detach{Consumer: f.consumer.ID}
}

// Reclaim takes back all credit of a consumer that pulls. The reply follows the last delivery.
type Reclaim struct {
	Consumer queue.ConsumerID
	// Drains makes the leader first deliver as many ready messages as the credit allows.
	Drains bool
}

func (r Reclaim) frame() frame {
	return frame{kind: kindReclaim, consumer: queue.Consumer{ID: r.Consumer}, n: flagBits(r.Drains)}
}

// Get takes one message for a channel. An empty queue answers with ErrNoMessage.
type Get struct {
	Channel queue.ChannelID
	Queue   entry.QueueID
	NoAck   bool
}

func (g Get) frame() frame {
	return frame{kind: kindGet, channel: g.Channel, queue: g.Queue, n: flagBits(g.NoAck)}
}

// Got answers a Get.
type Got struct {
	Deliveries []queue.Delivery // one
	Bodies     [][]byte         // as in Deliver
	Remaining  uint64           // the number of ready messages
}

func (g Got) Reply() *Reply {
	return &Reply{frame{deliveries: g.Deliveries, bodies: g.Bodies, n: g.Remaining}}
}

func (r *Reply) Got() Got {
	return Got{Deliveries: r.packed.deliveries, Bodies: r.packed.bodies, Remaining: r.packed.n}
}

// Close closes a channel.
type Close struct {
	Channel queue.ChannelID
	// IsSentAway is set if the channel's broker has disconnected the client, because that broker stops, drains or fails.
	// An auto-delete queue on disk then waits for a new consumer, instead of being deleted.
	IsSentAway bool
}

func (c Close) frame() frame {
	return frame{kind: kindClose, channel: c.Channel, n: flagBits(c.IsSentAway)}
}

// DeadLetter rejects messages. The call is answered once their dead letters are in the target queues.
type DeadLetter struct {
	Channel  queue.ChannelID
	Queue    entry.QueueID
	Messages []entry.Range
}

func (d DeadLetter) frame() frame {
	return frame{kind: kindDeadLetter, channel: d.Channel, queue: d.Queue, ranges: d.Messages}
}

// AwaitDeadLetters is answered once a queue's pending dead letters are in their target queues.
type AwaitDeadLetters struct{ Queue entry.QueueID }

func (a AwaitDeadLetters) frame() frame { return frame{kind: kindAwaitDeadLetters, queue: a.Queue} }

// Purge removes a queue's ready messages.
type Purge struct{ Queue entry.QueueID }

func (p Purge) frame() frame { return frame{kind: kindPurge, queue: p.Queue} }

// Delete deletes a queue. If the queue has pending dead letters, the leader answers ErrDeadLettering. The caller then
// waits with AwaitDeadLetters, and asks again with DeadLettered set, which skips that check.
type Delete struct {
	Queue                           entry.QueueID
	IfUnused, IfEmpty, DeadLettered bool
}

func (d Delete) frame() frame {
	return frame{kind: kindDelete, queue: d.Queue, n: flagBits(d.IfUnused, d.IfEmpty, d.DeadLettered)}
}

// Removed answers a Purge or a Delete with the number of ready messages that were removed.
type Removed struct{ Messages uint64 }

func (r Removed) Reply() *Reply   { return &Reply{frame{n: r.Messages}} }
func (r *Reply) Removed() Removed { return Removed{Messages: r.packed.n} }

// AwaitDemand asks whether a queue has demand: see queue.Dispatcher.HasDemand.
type AwaitDemand struct {
	Queue entry.QueueID
	// Known is the answer that the caller already has. The leader holds the reply back while that is still true.
	Known bool
}

func (a AwaitDemand) frame() frame {
	return frame{kind: kindDemand, queue: a.Queue, n: flagBits(a.Known)}
}

// Demand answers an AwaitDemand.
type Demand struct{ Exists bool }

func (d Demand) Reply() *Reply  { return &Reply{frame{n: flagBits(d.Exists)}} }
func (r *Reply) Demand() Demand { return Demand{Exists: r.packed.flag(0)} }

// Browse asks where a queue's last messages are in the group's log. Limit bounds their number.
type Browse struct {
	Queue entry.QueueID
	Limit int
}

// Locate asks where one message is in the group's log. It is a Browse with a range.
type Locate struct {
	Queue   entry.QueueID
	Message entry.MessageID
}

func (b Browse) frame() frame { return frame{kind: kindBrowse, queue: b.Queue, n: uint64(b.Limit)} }

func (l Locate) frame() frame {
	return frame{kind: kindBrowse, queue: l.Queue, n: 1, ranges: []entry.Range{{First: l.Message, Last: l.Message}}}
}

func (f *frame) browse() Body {
	if len(f.ranges) > 0 {
		return Locate{Queue: f.queue, Message: f.ranges[0].First}
	}
	return Browse{Queue: f.queue, Limit: int(f.n)}
}

// Places answers a Browse or a Locate, with the oldest message first.
type Places struct{ Refs []entry.Ref }

func (p Places) Reply() *Reply { return &Reply{frame{numbers: numbersOfRefs(p.Refs)}} }

func (r *Reply) Places() (Places, error) {
	refs, err := r.packed.refs()
	return Places{Refs: refs}, err
}

// AskTime asks for the time on the group's clock.
type AskTime struct{}

func (AskTime) frame() frame { return frame{kind: kindTime} }

// OldMove stands for the requests with which release 0.7.0 reads a queue's former group, to finish a move that 0.6.0
// began. The leader refuses them. One has a kind of its own, and the other is an AskTime that names a queue.
type OldMove struct {
	Queue    entry.QueueID
	Messages []entry.Range
}

func (o OldMove) frame() frame { return frame{kind: kindOldMove, queue: o.Queue, ranges: o.Messages} }

func (f *frame) askTime() Body {
	if f.queue != 0 {
		return OldMove{Queue: f.queue, Messages: f.ranges}
	}
	return AskTime{}
}

// Time answers an AskTime.
type Time struct{ UnixNano int64 }

func (t Time) Reply() *Reply { return &Reply{frame{n: uint64(t.UnixNano)}} }
func (r *Reply) Time() Time  { return Time{UnixNano: int64(r.packed.n)} }

// Transfer transfers leadership to a broker.
type Transfer struct{ To string }

func (t Transfer) frame() frame { return frame{kind: kindTransfer, text: t.To} }

// HasMember asks whether a raft id is a member of the group.
type HasMember struct{ ID uint64 }

func (h HasMember) frame() frame { return frame{kind: kindHasMember, n: h.ID} }

// Membership answers a HasMember.
type Membership struct{ IsMember bool }

func (m Membership) Reply() *Reply      { return &Reply{frame{n: flagBits(m.IsMember)}} }
func (r *Reply) Membership() Membership { return Membership{IsMember: r.packed.flag(0)} }

// AskNeeded asks for the members that the group needs in order to stay available.
type AskNeeded struct{}

func (AskNeeded) frame() frame { return frame{kind: kindNeeded} }

// Needed answers an AskNeeded with the members' raft ids.
type Needed struct{ IDs []uint64 }

func (n Needed) Reply() *Reply  { return &Reply{frame{numbers: n.IDs}} }
func (r *Reply) Needed() Needed { return Needed{IDs: r.packed.numbers} }

// ReadIndex asks the topology's leader for an index that covers all committed entries.
type ReadIndex struct{}

func (ReadIndex) frame() frame { return frame{kind: kindReadIndex} }

// Committed answers a ReadIndex.
type Committed struct{ Index uint64 }

func (c Committed) Reply() *Reply     { return &Reply{frame{n: c.Index}} }
func (r *Reply) Committed() Committed { return Committed{Index: r.packed.n} }
