package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// A frozen broker keeps its sockets open. The cluster gives it up after a second, but a heartbeat that short would also
// end the connections of a slow client. So silence only makes the client ask, and the cluster decides:
//
//  1. A broker of a cluster sends the SDK a heartbeat every second.
//  2. After silentAfter without a byte, the client opens a second connection, to one of the user's URLs. That broker, the
//     witness, names in its handshake the brokers that the cluster has given up.
//  3. If it names the silent broker, the second connection replaces the first. So a load balancer can't lead the client
//     back to the frozen broker. Otherwise the client closes it, and asks again while the silence lasts.
//
// A broker that wakes up still reads what the client has sent. It drops the publishes as duplicates.

const (
	// pulseProperty is the client property that asks for a heartbeat every second.
	pulseProperty = "mirrormq_wants_pulse"
	// These are server properties. A broker has the first only if the others can go on without it.
	brokerProperty    = "mirrormq_broker"
	givenUpProperty   = "mirrormq_given_up"
	clusterIDProperty = "mirrormq_cluster_id"

	silentAfter = 1250 * time.Millisecond
	// The pause between two questions is the silence so far, divided by askingPace.
	askingPace = 5
)

// errGivenUp is the reason for leaving a frozen broker.
var errGivenUp = errors.New("client: the broker is silent, and its cluster has given it up")

// text returns a server property, or "".
func (s *session) text(property string) string {
	value, _ := s.conn.Properties[property].(string)
	return value
}

// hasGivenUp reports whether this connection's broker has said, in the handshake, that the other one's is lost.
func (s *session) hasGivenUp(other *session) bool {
	names, _ := s.conn.Properties[givenUpProperty].([]any)
	return s.text(clusterIDProperty) == other.text(clusterIDProperty) && slices.Contains(names, any(other.text(brokerProperty)))
}

// findSuccessor returns a prepared connection that replaces a silent one. It returns nil once the silence, the
// connection or ctx has ended.
func (l *link) findSuccessor(ctx context.Context, silent *session) *session {
	if silent.pipe.silence() < silentAfter {
		return nil
	}
	var asking sync.WaitGroup // A question may itself meet a frozen broker, so the next one doesn't wait for it.
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	offers := make(chan *session)
	witnesses := l.endpoints.witnesses(silent.from.address)
	due := time.NewTimer(0)
	defer due.Stop()
	for asked := 0; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-silent.done:
			return nil
		case <-due.C:
			silence := silent.pipe.silence()
			if silence < silentAfter {
				return nil
			}
			witness := witnesses[asked%len(witnesses)]
			asking.Go(func() { l.ask(ctx, witness, silent, offers) })
			asked++
			due.Reset(silence / askingPace)
		case next := <-offers:
			if l.mayLeave(ctx, next) && l.prepare(ctx, next) == nil && silent.pipe.silence() >= silentAfter {
				return next
			}
			next.close()
		}
	}
}

// ask offers a connection to the witness, if that has given the silent broker up.
func (l *link) ask(ctx context.Context, witness endpoint, silent *session, offers chan<- *session) {
	s, err := l.connect(ctx, witness)
	if err != nil {
		l.logger.Debug("no answer about a silent broker", "role", l.role, "broker", silent.from.address, "reason", err)
		return
	}
	if s.hasGivenUp(silent) {
		select {
		case offers <- s:
			return
		case <-ctx.Done():
		}
	}
	s.close()
}

// mayLeave reports whether the client would lose nothing if a frozen broker woke up after the client has left it for
// the given connection. That broker would still carry out a purge or a deletion, and would delete the exclusive queues.
// So the client stays until the cluster has deleted those.
func (c *Client) mayLeave(ctx context.Context, role Role, next *session) bool {
	if role == Publishing {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, c.config.DialTimeout)
	defer cancel()
	for _, item := range c.declared.all(role) {
		if q, _ := item.(Queue); q.Exclusive && KindOf(onChannel(ctx, next, q.check)) != KindNoQueue {
			return false
		}
	}
	return c.removing.Load() == 0
}
