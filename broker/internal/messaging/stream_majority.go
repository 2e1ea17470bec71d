package messaging

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// In this file, a reader is a stream's consumer. It gets its messages from its own broker's replica. Without the
// group's majority, that replica stops growing, and the reader would believe that nobody publishes. So the broker
// ends such readers, once the majority has been missing for gateway.ReaderGrace.
//
// Requests to a stream, such as the start of a new reader, get the same grace period: they wait for the majority
// until that period ends, and then fail.

// lastLoss records when this broker last lost contact with another broker. A group can lose its majority only through
// such a loss. So a majority that is missing now has been missing at least since that time.
type lastLoss struct {
	sync.Mutex
	at    time.Time
	timer *time.Timer
}

// BrokerLost must be called when another broker becomes unreachable.
func (s *Service) BrokerLost() {
	l := &s.lastLoss
	l.Lock()
	defer l.Unlock()
	l.at = time.Now()
	if l.timer != nil {
		l.timer.Stop()
	}
	l.timer = time.AfterFunc(gateway.ReaderGrace, s.endPartitionedReaders)
}

// grace returns how much longer requests may wait for the lost broker.
func (l *lastLoss) grace() time.Duration {
	l.Lock()
	defer l.Unlock()
	return gateway.ReaderGrace - time.Since(l.at)
}

// endPartitionedReaders ends the readers of the streams whose majority this broker can't reach. It either cancels
// the reader or closes its connection. It costs O(connections + consumers).
func (s *Service) endPartitionedReaders() {
	// The loop below cancels some readers instead of closing their connections, so that their exclusive queues survive.
	// But if the broker is about to close all connections, those queues end anyway. A cancel would then even do harm: a
	// client library doesn't restore a cancelled reader when it reconnects.
	closesAllSoon := s.config.PausesMinority && s.routing.IsPartitioned()
	for _, c := range s.connections.unsorted() {
		if c.isLink {
			// Links are spared. If its reader ended, a shovel would start again at its configured offset, and so
			// skip or repeat messages.
			continue
		}
		for _, reader := range c.consumers.allConsumers() {
			switch {
			case reader.stream == nil, !c.LacksMajority(reader.queue.Group):
			case reader.stream.WholeChunks, !closesAllSoon && c.exclusive.mayExist():
				// Two kinds of readers get only a cancel. A reader of whole chunks uses the stream protocol, which can
				// say that one stream is unavailable. And a client with exclusive queues would lose them if its
				// connection were closed.
				c.log.Info("subscription ended", "text", s.noMajority(reader.queue).Text)
				c.supervisor.consumerCancelled(reader.id, false)
			default: // Other clients would take a cancel for a deletion. After this error, they reconnect.
				c.life.forceClosed(s.noMajority(reader.queue))
			}
		}
	}
}

func (s *Service) noMajority(q *topology.Queue) *amqp.Error {
	return amqp.ConnectionForced("%s can't reach a majority of the replicas of stream '%s' in vhost '%s': try another broker", s.config.Name, q.Name, q.Vhost)
}

// AwaitMajority waits up to the given time until this broker reaches a group's majority, and reports whether it does.
func (s *Service) AwaitMajority(ctx context.Context, g entry.GroupID, patience time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return base.Await(ctx, s.config.Cluster.NextChange, func() bool { return !s.config.Cluster.LacksMajority(g) }) == nil
}

// reachesMajority is like AwaitMajority. It waits only for the rest of the grace period after the last loss of a
// broker, so that a stream without a majority doesn't hold up a connection's other requests.
func (s *Service) reachesMajority(ctx context.Context, g entry.GroupID) bool {
	return !s.config.Cluster.LacksMajority(g) || s.AwaitMajority(ctx, g, s.lastLoss.grace())
}

// AwaitsLeader reports whether a request to a group would wait, for an election or in reachesMajority. The stream
// protocol postpones such a request, so that the connection's other streams go on. Safe from any goroutine.
func (c *Connection) AwaitsLeader(g entry.GroupID) bool {
	if c.LacksMajority(g) {
		return c.service.lastLoss.grace() > 0
	}
	b := c.submitter.buffer(g)
	if b == nil {
		return false
	}
	leader, _ := b.group.Known()
	return leader == ""
}

// AwaitLeader waits until AwaitsLeader is false, or ctx ends. Safe from any goroutine.
func (c *Connection) AwaitLeader(ctx context.Context, g entry.GroupID) {
	next := c.service.config.Cluster.NextChange
	for changed := next(); ctx.Err() == nil && c.AwaitsLeader(g); changed = next() {
		var graceEnds <-chan time.Time
		if c.LacksMajority(g) {
			graceEnds = time.After(c.service.lastLoss.grace())
		}
		select {
		case <-changed:
		case <-graceEnds:
		case <-ctx.Done():
		}
	}
}

// awaitTurn keeps a single active consumer from reading while another one may have its turn. If this broker was paused
// or partitioned, the leader may have chosen another consumer without this broker's knowledge. So awaitTurn waits until
// a leader has confirmed this broker's session, and the group's majority is reachable. It returns false if ctx ends
// first.
func (s *consumer) awaitTurn(ctx context.Context) bool {
	if !s.stream.takesTurns.Load() {
		return true
	}
	c := s.channel.conn
	isSure := func() bool { return s.channelQueue.buffer.group.InSession() && !c.LacksMajority(s.queue.Group) }
	return base.Await(ctx, c.service.config.Cluster.NextChange, isSure) == nil
}

// LacksMajority reports whether this broker can't reach a majority of a group's voters.
func (c *Connection) LacksMajority(g entry.GroupID) bool {
	return c.service.config.Cluster.LacksMajority(g)
}
