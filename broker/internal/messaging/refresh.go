package messaging

import (
	"errors"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/freshness"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// This broker's topology may lack a binding that another broker has confirmed to a client. So a publish that an answer may
// promise needs a proof that the topology is current: see package freshness. One proof serves all input that had reached
// this host before it began. No clock decides whether a route is valid. A publish takes one of three ways:
//
//   - It names its queue, and needs no proof, because no binding can add another queue. A check follows only if the group
//     no longer has that queue. That doesn't hold for a queue whose group may miss its end: see topology.Queue.MayOutliveName.
//   - It goes ahead of its proof, and only its answer waits: see unproved_routes.go. That is the usual way through an exchange.
//   - The reader waits, and routes it afterwards. If that wait fails, the publish is unrefreshed, and the broker promises
//     nothing for it. A proof covers only answered changes, but a redeclaration is answered from the local topology. So a name
//     that may be new needs a refresh, which covers all committed changes.

// shortPatience is how long a publish waits for a refresh if its connection closes, or its broker is partitioned.
// A broker that wakes from a pause is partitioned for a moment.
const shortPatience = time.Second

// errOutdated fails a publish that may have missed a queue.
var errOutdated = errors.New("this broker was out of touch with the others, and may have missed a queue or a binding")

// refresh is a connection's latest refresh of the topology, or its latest proof. The reader owns it.
type refresh struct {
	input     uint64 // it covers so many of the bytes that Peer.Traffic counts
	arrived   uint64 // what Peer.Arrivals counted before it began
	done      <-chan struct{}
	proof     *freshness.Proof // nil for a refresh
	wentAhead bool             // a publish has not waited for the proof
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
	if err != nil && ch.needsFreshRoutes() && ch.conn.awaitRefresh(ch.conn.coverByRefresh(), false) {
		return ch.conn.router.find(exchange, key)
	}
	return r, err
}

// completeRoute computes the final route of the arriving publish. The argument more has the routing keys of its headers.
// REQUIRES: incoming.options is set.
func (ch *Channel) completeRoute(more []string, properties amqp.RawProperties) error {
	in, r, c := &ch.incoming, ch.incoming.route, ch.conn
	hasMoreKeys := len(more) > 0
	var cover *refresh
	switch {
	case !ch.needsFreshRoutes():
		return ch.routeByHeaders(more, properties)
	case len(r.exchange) == 0 && r.fanout == 1 && !r.mayOutliveName && !hasMoreKeys:
		in.unproved = unprovedRoute{route: r}
		return nil
	case len(r.exchange) == 0:
		cover = c.coverByRefresh()
	default:
		cover = c.coverByProof()
		if cover.proof.Admission() != 0 && !base.IsClosed(cover.done) {
			if err := ch.routeAgain(more, properties); err != nil {
				return err
			}
			if ch.mayGoAhead() {
				in.unproved, cover.wentAhead = unprovedRoute{in.route, cover.proof}, true
				return nil
			}
		}
	}
	// A publish to a durable queue would wait for a majority anyway.
	mayBeDurable := r.movable > 0 || r.varies || hasMoreKeys
	mayBeRepeated := ch.mode.Load() != modePlain || in.options.Sequence > 0
	in.unrefreshed = !c.awaitRefresh(cover, mayBeDurable && mayBeRepeated)
	return ch.routeAgain(more, properties)
}

// routeAgain routes the arriving publish by the present topology.
func (ch *Channel) routeAgain(more []string, properties amqp.RawProperties) (err error) {
	in := &ch.incoming
	in.route, err = ch.conn.router.find(in.route.exchange, in.route.key)
	if err != nil {
		return err
	}
	return ch.routeByHeaders(more, properties)
}

// routeByHeaders gives the arriving publish a route of its own, if its key alone doesn't decide.
func (ch *Channel) routeByHeaders(more []string, properties amqp.RawProperties) (err error) {
	in := &ch.incoming
	if !in.route.varies && len(more) == 0 {
		return nil
	}
	in.route, err = ch.conn.router.ofMessage(in.route, more, properties, &in.options)
	if err == nil {
		in.routed = in.route.size()
	}
	return err
}

// mayGoAhead reports whether the arriving publish may be submitted before its proof. An unroutable one would gain nothing.
// The broker's own clients wait too, because some of them can't repeat a publish.
func (ch *Channel) mayGoAhead() bool {
	in, c := &ch.incoming, ch.conn
	if len(in.route.targets) == 0 || c.inProcess {
		return false
	}
	return in.options.Sequence == 0 || c.publisher.mayRecordForEachQueue(&in.options, in.route)
}

// coverByRefresh returns a refresh that began after the connection's latest input arrived.
func (c *Connection) coverByRefresh() *refresh {
	if c.refresh.missesInput(c.peer) {
		c.refresh.renew(c.service.metadata.BeginRefresh())
	}
	return &c.refresh
}

// coverByProof is like coverByRefresh, for a proof.
func (c *Connection) coverByProof() *refresh {
	if c.proved.missesInput(c.peer) {
		c.proved.proof = c.service.metadata.BeginProof()
		c.proved.renew(c.proved.proof.Done())
	}
	return &c.proved
}

// awaitRefresh makes the reader wait for r, and reports whether r has succeeded.
func (c *Connection) awaitRefresh(r *refresh, evenIfPartitioned bool) bool {
	if !base.IsClosed(r.done) {
		c.submitter.WaitFor(func() { c.submitter.awaitDone(r, evenIfPartitioned) })
	}
	return base.IsClosed(r.done)
}

// awaitDone gives up after the publish timeout, or sooner if this broker is partitioned. Safe from any goroutine.
func (s *submitter) awaitDone(r *refresh, evenIfPartitioned bool) {
	for !base.IsClosed(r.done) {
		changed, closing := s.service.config.Cluster.NextChange(), s.outbox.closing.Next()
		left := s.patienceForRefresh(r.since, evenIfPartitioned)
		if left <= 0 {
			return
		}
		r.wait(left, changed, closing)
	}
}

// missesInput reports whether the reader has input that arrived after r began. The caller must then renew r.
func (r *refresh) missesInput(peer Peer) bool {
	input, _ := peer.Traffic()
	if input == r.input && input != 0 { // A client within the process counts no input.
		return false
	}
	r.input = input
	if r.wentAhead {
		return true // Another proof costs less than asking the system.
	}
	arrived, read := peer.Arrivals()
	if read > 0 && read <= r.arrived { // The new input was already waiting in the socket.
		return false
	}
	r.arrived = arrived
	return true
}

func (r *refresh) renew(done <-chan struct{}) {
	r.done, r.wentAhead = done, false
	if r.oldest == nil || base.IsClosed(r.oldest) {
		r.oldest, r.since = done, time.Now()
	}
}

// patienceForRefresh returns how much longer a publish may wait, unless the connection or the cluster changes.
func (s *submitter) patienceForRefresh(since time.Time, evenIfPartitioned bool) time.Duration {
	patience, waited := s.service.config.PublishTimeout, time.Since(since)
	if patience <= 0 {
		patience = math.MaxInt64
	}
	// The first condition spares the usual wait the other checks.
	if waited < shortPatience || s.outbox.isClosing() || (!evenIfPartitioned && s.service.isPartitioned()) {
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
