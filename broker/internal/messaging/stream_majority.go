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
//
// For example, the loss of a broker at 0 s costs a stream its majority, and the grace period is 2 s. A request at 0.5 s
// waits for up to 1.5 s. At 2 s the readers are ended. A request at 3 s fails at once. The whole Service has one grace
// period, so the loss of a further broker starts it again for all streams.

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

// grace returns how much longer requests may wait for the lost broker. It is negative once that time is over.
func (l *lastLoss) grace() time.Duration {
	l.Lock()
	defer l.Unlock()
	return gateway.ReaderGrace - time.Since(l.at)
}

// endPartitionedReaders ends the readers of the streams whose majority this broker can't reach. It costs
// O(connections + consumers).
func (s *Service) endPartitionedReaders() {
	closesAllSoon := s.routing.IsPartitioned() && s.config.PausesMinority()
	for _, c := range s.connections.unsorted() {
		if c.isLink {
			continue // A shovel would start again at its configured offset, and so skip or repeat messages.
		}
		for _, reader := range c.consumers.allConsumers() {
			if reader.stream == nil || !c.LacksMajority(reader.queue.Group) {
				continue
			}
			// A cancel lets the connection's exclusive queues survive. But if the broker is about to close all
			// connections, they end anyway, and a client library doesn't restore a cancelled reader when it reconnects.
			savesQueues := !closesAllSoon && c.exclusive.mayExist()
			// A reader of whole chunks uses the stream protocol, which can say that one stream is unavailable.
			if reader.stream.WholeChunks || savesQueues {
				c.log.Info("subscription ended", "text", s.noMajority(reader.queue).Text)
				c.supervisor.consumerCancelled(reader.id, false)
				continue
			}
			// Most clients would take a mere cancel for a deletion of the stream. After a close, they reconnect.
			c.life.forceClosed(s.noMajority(reader.queue))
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
//
// Without the majority, the result is true until the grace period ends; after that, the request fails at once. With the
// majority, it is true while no leader has accepted this broker's gateway.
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
