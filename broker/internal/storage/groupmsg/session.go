package groupmsg

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Hello opens a gateway's session. It is also called a greeting, and the gateway numbers its greetings.
type Hello struct {
	Session  entry.SessionID
	Greeting uint64
}

// Accepted is the leader's answer to the Hello with the same number.
type Accepted struct{ Greeting uint64 }

// The two share a kind, and flag 0 marks the Hello.
func (h Hello) frame() frame {
	return frame{kind: kindHello, session: h.Session, seq: h.Greeting, n: flagBits(true)}
}

func (a Accepted) frame() frame { return frame{kind: kindHello, seq: a.Greeting} }

func (f *frame) hello() Body {
	if f.flag(0) {
		return Hello{Session: f.session, Greeting: f.seq}
	}
	return Accepted{Greeting: f.seq}
}

// Resumed marks the end of a gateway's report of its state. In the report, the gateway claims the unacked messages
// that it holds. The leader answers with a Reassigned for each claim that it refuses, and then with a Resumed.
type Resumed struct {
	Greeting uint64
	// WasPaused is set if the gateway's process was paused, for example by SIGSTOP, and doesn't know yet which messages
	// it still owns. The leader then commits an entry before it answers, to prove that it still leads.
	WasPaused bool
}

func (r Resumed) frame() frame {
	return frame{kind: kindResumed, seq: r.Greeting, n: flagBits(r.WasPaused)}
}

// NotLeader tells a gateway to wait for a leader, or to greet this leader again.
type NotLeader struct{}

func (NotLeader) frame() frame { return frame{kind: kindNotLeader} }

// Deliver carries deliveries to a gateway.
type Deliver struct {
	Deliveries []queue.Delivery
	// Bodies is empty, or has an element for each delivery. The gateway's broker reads a missing body from a replica.
	Bodies [][]byte
	// Results come along to save a message.
	Results Results
}

func (d Deliver) frame() frame {
	return frame{kind: kindDeliver, deliveries: d.Deliveries, bodies: d.Bodies, results: d.Results}
}

// Credit tells the leader how far a consumer has got.
type Credit struct {
	Consumer queue.ConsumerID
	// Deliveries counts the deliveries that were written to the consumer's socket.
	Deliveries int
	// Written lists the messages of those deliveries, for a no-ack consumer.
	Written []entry.Range
	// StreamAcks counts the acks of a stream's consumer. Unlike a queue's acks, they are not in the log.
	StreamAcks uint64
}

func (c Credit) frame() frame {
	return frame{kind: kindCredit, consumer: queue.Consumer{ID: c.Consumer}, n: uint64(c.Deliveries), ranges: c.Written, m: c.StreamAcks}
}

// Limit sets the prefetch of a whole channel. It also tells the leader that the channel is open.
type Limit struct {
	Channel  queue.ChannelID
	Prefetch uint32 // 0 for no limit
}

func (l Limit) frame() frame {
	return frame{kind: kindLimit, channel: l.Channel, n: uint64(l.Prefetch)}
}

// Unacked claims a channel's unacked messages that no Attach reports, such as those from basic.get or from a detached
// consumer.
type Unacked struct {
	Channel  queue.ChannelID
	Queue    entry.QueueID
	Messages []entry.Range
	OfLink   bool // the channel belongs to a link, such as a shovel
}

func (u Unacked) frame() frame {
	return frame{kind: kindUnacked, channel: u.Channel, queue: u.Queue, ranges: u.Messages, consumer: queue.Consumer{OfLink: u.OfLink}}
}

// Reassigned refuses a claim: it lists messages that a channel no longer owns.
type Reassigned struct {
	Channel  queue.ChannelID
	Queue    entry.QueueID
	Messages []entry.Range
}

func (r Reassigned) frame() frame {
	return frame{kind: kindReassigned, channel: r.Channel, queue: r.Queue, ranges: r.Messages}
}

// Cancelled says that the leader has ended a consumer, for example because its queue is gone.
type Cancelled struct{ Consumer queue.ConsumerID }

func (c Cancelled) frame() frame {
	return frame{kind: kindCancelled, consumer: queue.Consumer{ID: c.Consumer}}
}

// Turn is the state of a consumer that takes turns with all other consumers of its stream and name.
type Turn struct {
	Name string
	// Partition is the stream's number, from 1, in its super stream, which is a set of streams that share the load.
	// It is 0 for any other stream.
	Partition uint64
	// Joined is when the consumer began to take turns, in the cluster's time. It orders the consumers in the same way
	// under every leader.
	Joined uint64
	Active bool
	// Epoch numbers the consumer's latest turn: it is the log index at which that turn began.
	Epoch uint64
}

// SetTurn travels in both directions, and has no answer. A gateway sends it to report the state of an attached
// consumer. The leader sends it to start the consumer (Turn.Active is true) or to stop it.
type SetTurn struct {
	Consumer queue.ConsumerID
	Turn     Turn
}

func (s SetTurn) frame() frame {
	t := s.Turn
	f := frame{kind: kindTurn, consumer: queue.Consumer{ID: s.Consumer}, text: t.Name, m: t.Partition, seq: t.Joined, n: flagBits(t.Active)}
	if t.Epoch > 0 {
		f.numbers = []uint64{t.Epoch}
	}
	return f
}

func (f *frame) setTurn() SetTurn {
	var epoch [1]uint64
	copy(epoch[:], f.numbers)
	return SetTurn{f.consumer.ID, Turn{Name: f.text, Partition: f.m, Joined: f.seq, Active: f.flag(0), Epoch: epoch[0]}}
}
