package gateway

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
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

// turn is a Client's record of a Turn. The Client reports it to each new leader.
type turn struct {
	groupmsg.Turn
	ending  bool // the consumer is still active, but the leader has told it to stop
	changed func(active bool, epoch uint64)
}

// TakeTurns lets an attached consumer take turns. The callback says alternately that the consumer must start and
// stop. The callback runs under the Client's lock. No other consumer starts until the stopped one calls EndTurn.
func (c *Client) TakeTurns(id queue.ConsumerID, t groupmsg.Turn, changed func(active bool, epoch uint64)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if reader := c.mu.consumers.all[id]; reader != nil {
		reader.turn = &turn{Turn: t, changed: changed}
		c.mu.link.send(groupmsg.SetTurn{Consumer: id, Turn: t})
	}
}

// EndTurn says that a consumer has stopped. REQUIRES: the callback of TakeTurns has told it to.
func (c *Client) EndTurn(id queue.ConsumerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if reader := c.mu.consumers.all[id]; reader != nil {
		reader.turn.Active, reader.turn.ending = false, false
		c.mu.link.send(groupmsg.SetTurn{Consumer: id, Turn: reader.turn.Turn})
	}
}

// turnChanged handles the leader's SetTurn, which may be a repetition.
func (t *consumerTable) turnChanged(m groupmsg.SetTurn) {
	reader := t.all[m.Consumer]
	if reader == nil || reader.turn == nil {
		return
	}
	current, wanted := reader.turn, m.Turn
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
	return c.mu.link.state == accepted && c.mu.ownerships.known(c.Pause.Epoch())
}
