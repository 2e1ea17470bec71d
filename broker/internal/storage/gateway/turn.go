package gateway

import "github.com/mirrormq/mirrormq/queue"

// Turn describes a stream's consumer that takes turns with all others of its name, so that only one of them
// reads. The leader chooses that one, and keeps the choice only in memory: see queuegroup/turns.go.
type Turn struct {
	Name string
	// Partition is the stream's place in its super stream, from 1; 0 for none.
	Partition uint64
	// Joined orders the consumers in the same way under every leader. It is a time in Unix nanoseconds.
	Joined uint64
	Active bool
}

// NewTurn tells the leader the state of an attached consumer. From the leader, it says with Turn.Active
// that the consumer must start or stop. It has no answer, and needs the format level topology.ReleaseLevel.
func NewTurn(id queue.ConsumerID, t Turn) *Message {
	return &Message{Kind: MsgTurn, Consumer: queue.Consumer{ID: id}, text: t.Name, m: t.Partition, seq: t.Joined, n: flagBits(t.Active)}
}

// Turn reads a MsgTurn.
func (m *Message) Turn() Turn {
	return Turn{Name: m.text, Partition: m.m, Joined: m.seq, Active: m.flag(0)}
}

// turn is a Client's record of a Turn. The Client reports it to each new leader.
type turn struct {
	Turn
	ending  bool // the consumer is still active, but the leader has told it to stop
	changed func(active bool)
}

// TakeTurns lets an attached consumer take turns. The callback says alternately that it must start and
// stop. It runs under the Client's lock. No other consumer starts until the stopped one calls EndTurn.
func (c *Client) TakeTurns(id queue.ConsumerID, t Turn, changed func(active bool)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.mu.consumers.all[id]; f != nil {
		f.turn = &turn{Turn: t, changed: changed}
		c.toLeader(NewTurn(id, t))
	}
}

// EndTurn says that a consumer has stopped. REQUIRES: the callback of TakeTurns has told it to.
func (c *Client) EndTurn(id queue.ConsumerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.mu.consumers.all[id]; f != nil {
		f.turn.Active, f.turn.ending = false, false
		c.toLeader(NewTurn(id, f.turn.Turn))
	}
}

// turnChanged handles the leader's MsgTurn, which may be a repetition. REQUIRES: mu held. turnChanged
// unlocks mu.
func (c *Client) turnChanged(m *Message) {
	defer c.mu.Unlock()
	f, start := c.mu.consumers.all[m.Consumer.ID], m.Turn().Active
	if f == nil || f.turn == nil || f.turn.ending || f.turn.Active == start {
		return
	}
	f.turn.Active, f.turn.ending = true, !start
	f.turn.changed(start)
}
