package messaging

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// This broker's topology may lack a binding that another broker has confirmed to a client. So before the reader
// routes a publish that an answer may promise, it refreshes the topology: see Metadata.BeginRefresh. One refresh
// serves all input that had reached this host before it began.
// No clock decides whether a route is valid.
//
// A publish whose refresh fails is unrefreshed, and the broker promises nothing for it.
//
// A publish that names its queue needs no refresh, because no binding can add another queue. If its group no
// longer has that queue, a refresh follows: see namedRoutes. That doesn't hold for a queue whose group may miss its
// end: see topology.Queue.MayOutliveName.

// shortPatience is how long a publish waits for a refresh if its connection closes, or its broker is partitioned.
// A broker that wakes from a pause is partitioned for a moment.
const shortPatience = time.Second

// errOutdated fails a publish that may have missed a queue.
var errOutdated = errors.New("this broker was out of touch with the others, and may have missed a queue or a binding")

// refresh is a connection's latest refresh of the topology. The reader owns it.
type refresh struct {
	input   uint64 // it covers so many of the bytes that Peer.Traffic counts
	arrived uint64 // what Peer.Arrivals counted before it began
	done    <-chan struct{}
	// The oldest unfinished refresh began at since. All waits count from then, so that a backlog times out together.
	oldest <-chan struct{}
	since  time.Time
}

// mayPromise reports whether an answer may promise the channel's publishes.
func (ch *Channel) mayPromise() bool { return ch.mode.Load() != modePlain || ch.conn.promisesAll }

func (ch *Channel) needsFreshRoutes() bool {
	return ch.mayPromise() && ch.conn.service.metadata.MayLag()
}

// findRoute is like router.find, but doesn't refuse an exchange that is only new to this broker.
func (ch *Channel) findRoute(exchange, key []byte) (*route, error) {
	r, err := ch.conn.router.find(exchange, key)
	if err != nil && ch.needsFreshRoutes() && ch.conn.awaitRefresh(false) {
		return ch.conn.router.find(exchange, key)
	}
	return r, err
}

// refreshRoute brings the route of the arriving publish up to date. hasMoreKeys is true if its headers have
// routing keys. REQUIRES: incoming.options is set.
func (ch *Channel) refreshRoute(hasMoreKeys bool) (err error) {
	in, r := &ch.incoming, ch.incoming.route
	switch {
	case !ch.needsFreshRoutes():
	case len(r.exchange) == 0 && r.fanout == 1 && !r.mayOutliveName && !hasMoreKeys:
		in.named = r
	default:
		// A publish to a durable queue would wait for a majority anyway.
		mayBeDurable := r.movable > 0 || r.varies || hasMoreKeys
		mayBeRepeated := ch.mode.Load() != modePlain || in.options.Sequence > 0
		in.unrefreshed = !ch.conn.awaitRefresh(mayBeDurable && mayBeRepeated)
		in.route, err = ch.conn.router.find(r.exchange, r.key)
	}
	return err
}

// awaitRefresh reports whether the topology has all changes that were committed before the connection's latest
// input arrived. It gives up after the publish timeout, or sooner if this broker is partitioned.
func (c *Connection) awaitRefresh(evenIfPartitioned bool) bool {
	r, s := &c.refresh, c.service
	input, _ := c.peer.Traffic()
	if input != r.input || input == 0 { // A client within the process counts no input.
		r.cover(input, c.peer, s.metadata)
	}
	for !base.IsClosed(r.done) {
		changed, closing := s.config.Cluster.NextChange(), c.outbox.closing.Next()
		left := c.patienceForRefresh(evenIfPartitioned)
		if left <= 0 {
			break
		}
		c.submitter.waitFor(func() { r.wait(left, changed, closing) })
	}
	return base.IsClosed(r.done)
}

// cover begins another refresh, unless the new input was already waiting in the socket when this one began.
func (r *refresh) cover(input uint64, peer Peer, m Metadata) {
	r.input = input
	arrived, read := peer.Arrivals()
	if read > 0 && read <= r.arrived {
		return
	}
	r.arrived = arrived
	r.done = m.BeginRefresh()
	if r.oldest == nil || base.IsClosed(r.oldest) {
		r.oldest, r.since = r.done, time.Now()
	}
}

// patienceForRefresh returns how much longer the reader may wait, unless the connection or the cluster changes.
func (c *Connection) patienceForRefresh(evenIfPartitioned bool) time.Duration {
	patience, waited := c.service.config.PublishTimeout, time.Since(c.refresh.since)
	if patience <= 0 {
		patience = math.MaxInt64
	}
	// The first condition spares the usual wait the other checks.
	if waited < shortPatience || c.outbox.isClosing() || (!evenIfPartitioned && c.service.isPartitioned()) {
		patience = min(patience, shortPatience)
	}
	return patience - waited
}

// wait returns when the refresh is done, the time is over, or one of the channels is closed.
func (r *refresh) wait(most time.Duration, changed, closing <-chan struct{}) {
	timer := time.NewTimer(most)
	defer timer.Stop()
	select {
	case <-r.done:
	case <-timer.C:
	case <-changed:
	case <-closing:
	}
}

// isPartitioned reports whether the other brokers may have added queues and bindings that this broker
// doesn't know.
func (s *Service) isPartitioned() bool { return s.config.Cluster.LacksMajority(entry.Topology) }

// LacksMajority reports whether this broker can't reach a majority of the brokers, so that declares would fail.
func (s *Service) LacksMajority() bool { return s.isPartitioned() }

// namedRoutes lists the routes of a submission's publishes that name their queue. If the group has lost such a
// queue, a new one may have its name. The message was then meant for that one, and must not be confirmed.
type namedRoutes struct {
	last    *route // spares the usual submission an allocation
	earlier []*route
}

// add ignores nil.
func (n *namedRoutes) add(r *route) {
	if r == nil || r == n.last {
		return
	}
	if n.last != nil {
		n.earlier = append(n.earlier, n.last)
	}
	n.last = r
}

// check refreshes the topology. It returns errOutdated if that fails, or if one of the names leads elsewhere now.
func (n *namedRoutes) check(s *Service, vhost string) (err error) {
	patience := gateway.CallTimeout
	if s.isPartitioned() {
		patience = shortPatience
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if s.metadata.Refresh(ctx) != nil {
		return errOutdated
	}
	s.metadata.View(func(state *topology.State) {
		isReplaced := func(r *route) bool {
			now, _, _ := state.RouteMessage(vhost, nil, topology.Message{Key: r.key}, nil) // A lost vhost has no queue.
			then := &r.targets[0]
			return len(now) > 0 && (now[0].ID != then.queues[0] || now[0].Group != then.buffer.id)
		}
		if isReplaced(n.last) || slices.ContainsFunc(n.earlier, isReplaced) {
			err = errOutdated
		}
	})
	return err
}
