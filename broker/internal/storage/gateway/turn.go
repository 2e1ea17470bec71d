package gateway

import (
	"time"

	"github.com/mirrormq/mirrormq/queue"
)

// The consumers of a stream that share a name can take turns, so that only one of them reads: the single active
// consumer. The leader chooses that consumer (queuegroup/turns.go). This file has the Client's side, which starts
// and stops the consumer as the leader says.

const (
	// ReaderGrace is how long a broker that has lost the group's majority waits before it ends a stream's consumers.
	ReaderGrace = 2 * time.Second
	// TurnLease keeps two consumers from reading at once. A partitioned broker may still deliver to an active
	// consumer. So after the leader has lost that broker, it starts no other consumer for this time, 4 s.
	//
	// The partitioned broker stops its deliveries when it notices the partition. That takes 1 s, or 3 s if the broker
	// is busy, so the deliveries stop within the lease. After a further ReaderGrace, the broker ends the consumer, and
	// the client learns of it. Unless the broker is busy, that too happens within the lease.
	//
	// Stored offsets don't depend on the lease: the stream ignores an offset with an outdated Turn.Epoch.
	TurnLease = ReaderGrace + 2*time.Second
)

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

// NewTurn returns a MsgTurn, which travels in both directions and has no answer. A Client sends it to report the
// state of an attached consumer. The leader sends it to start the consumer (Turn.Active is true) or to stop it.
func NewTurn(id queue.ConsumerID, t Turn) *Message {
	m := &Message{Kind: MsgTurn, Consumer: queue.Consumer{ID: id}, text: t.Name, m: t.Partition, seq: t.Joined, n: flagBits(t.Active)}
	// The epoch is optional: Message.Turn reads a missing one as 0.
	if t.Epoch > 0 {
		m.numbers = []uint64{t.Epoch}
	}
	return m
}

// Turn reads a MsgTurn.
func (m *Message) Turn() Turn {
	var n [1]uint64
	copy(n[:], m.numbers)
	return Turn{Name: m.text, Partition: m.m, Joined: m.seq, Active: m.flag(0), Epoch: n[0]}
}

// turn is a Client's record of a Turn. The Client reports it to each new leader.
type turn struct {
	Turn
	ending  bool // the consumer is still active, but the leader has told it to stop
	changed func(active bool, epoch uint64)
}

// TakeTurns lets an attached consumer take turns. The callback says alternately that the consumer must start and
// stop. The callback runs under the Client's lock. No other consumer starts until the stopped one calls EndTurn.
func (c *Client) TakeTurns(id queue.ConsumerID, t Turn, changed func(active bool, epoch uint64)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if reader := c.mu.consumers.all[id]; reader != nil {
		reader.turn = &turn{Turn: t, changed: changed}
		c.toLeader(NewTurn(id, t))
	}
}

// EndTurn says that a consumer has stopped. REQUIRES: the callback of TakeTurns has told it to.
func (c *Client) EndTurn(id queue.ConsumerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if reader := c.mu.consumers.all[id]; reader != nil {
		reader.turn.Active, reader.turn.ending = false, false
		c.toLeader(NewTurn(id, reader.turn.Turn))
	}
}

// turnChanged handles the leader's MsgTurn, which may be a repetition.
func (t *consumerTable) turnChanged(m *Message) {
	reader := t.all[m.Consumer.ID]
	if reader == nil || reader.turn == nil {
		return
	}
	current, wanted := reader.turn, m.Turn()
	if current.ending || current.Active == wanted.Active {
		return
	}
	if wanted.Active {
		current.Active, current.Epoch = true, wanted.Epoch
	} else {
		current.ending = true // The consumer stays active until it calls EndTurn.
	}
	current.changed(wanted.Active, current.Epoch)
}

// InSession reports whether a leader has accepted the Client, and has confirmed that since the last pause of
// this process. If not, the leader may have given the turns of its consumers to others.
func (c *Client) InSession() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	// This epoch counts the pauses of the process. It is unrelated to Turn.Epoch.
	return c.mu.state == accepted && c.mu.ownerships.known(c.Pause.Epoch())
}
