package routing

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// An answer promises a publish if it tells the client that the queues have the message, as a confirm does. Before
// that, the broker must know that its topology is current. A proof shows that it has all answered changes. A refresh,
// which is slower, waits for all committed changes. Either one covers the publishes that arrived before it began.

// Verifier owns a connection's latest proof and its latest refresh. With them it makes sure that no answer promises a
// publish whose route was outdated. Only the connection's reader may call its methods.
type Verifier struct {
	Router      *Router
	Reader      Reader
	Input       Input
	Producers   Producers
	Closing     Closing
	PromisesAll bool // an answer may promise publishes without confirms, as a receipt of STOMP does
	InProcess   bool // the client is the broker itself

	refresh refresh // the latest refresh
	proved  refresh // the latest proof, which the same type holds
}

// Reader is the goroutine that reads a connection's input.
type Reader interface {
	// Await submits the connection's buffered ops, and calls w.Run. Meanwhile the reader gives up its permit to use a
	// CPU (see package slots).
	Await(w Wait)
}

// Producers knows a connection's idempotent producers.
type Producers interface {
	// MayRecordForEachQueue reports whether each of the route's queues can remember the publish's sequence number by itself.
	MayRecordForEachQueue(*queueargs.PublishOptions, *Route) bool
}

// Publish holds the route of one arriving publish. Set Route and Options, and then call Verifier.Complete.
type Publish struct {
	Route   *Route
	Options queueargs.PublishOptions // parsed from the headers
	Finder  Finder                   // nil unless the protocol has rules of its own for this message
	// IsDelayed says that the message has a delay. IsMandatory is set only then.
	IsDelayed, IsMandatory bool

	Unproved    UnprovedRoute // must be checked before the publish is answered
	Unrefreshed bool          // the wait for the topology has failed, so no answer may promise the publish
	RouteBytes  int           // the size of the route, if it was built for this message only
}

// isNeeded reports whether a route must be verified: an answer may promise its publish, and this broker may lag.
func (v *Verifier) isNeeded(isAnswered bool) bool {
	return (isAnswered || v.PromisesAll) && v.Router.Broker.Metadata.MayLag()
}

// Find is like Router.Find. But the publish may be refused only because this broker lags, and lacks a new exchange. So
// Find refreshes the topology after such a refusal, and tries again. For isAnswered, see Complete.
//
// Complete doesn't verify a publish without an answer, because each change waits for this broker. No change waits for a
// sick broker, so there Find refreshes the topology first. Otherwise a reply could miss its new queue.
func (v *Verifier) Find(exchange, key []byte, isAnswered bool) (*Route, error) {
	if !isAnswered || v.PromisesAll { // The second kind of client declares a queue that Find doesn't find.
		if lags := v.AwaitCurrent(); lags != nil {
			return v.findOrFail(exchange, key, lags)
		}
	}
	r, err := v.Router.Find(exchange, key)
	switch {
	case err == nil:
		return r, nil
	case access.IsMissing(err):
		if lags := v.AwaitRefresh(); lags != nil {
			return nil, lags
		}
	case !v.isNeeded(isAnswered) || !v.awaitRefresh(v.coverByRefresh(), false):
		return nil, err
	}
	return v.Router.Find(exchange, key)
}

// findOrFail finds a route by a topology that may be outdated. A closing client's last publishes are better off with
// the known queues than with none. But a missing exchange or queue proves nothing, so it leads to the error "lags".
func (v *Verifier) findOrFail(exchange, key []byte, lags *amqp.Error) (*Route, error) {
	r, err := v.Router.Find(exchange, key)
	if err != nil || (len(r.Targets) == 0 && !r.Varies) {
		return nil, lags
	}
	return r, nil
}

// AwaitCurrent brings a sick broker's topology up to date, and does nothing on any other. All input of one read
// shares one refresh. The result is the error that ends the connection if the wait has failed.
func (v *Verifier) AwaitCurrent() *amqp.Error {
	if !v.Router.Broker.isLate() || v.awaitRefresh(v.coverByRefresh(), false) {
		return nil
	}
	return amqp.ConnectionForced("this broker is too slow to know the current topology; try another broker").OfKind(amqp.KindShutdown)
}

// AwaitRefresh is like AwaitCurrent, on any broker of a cluster. It must precede the answer that something is missing:
// a partitioned broker lacks the newest objects, and may not know yet that it is partitioned.
func (v *Verifier) AwaitRefresh() *amqp.Error {
	if !v.Router.Broker.Metadata.MayLag() || v.awaitRefresh(v.coverByRefresh(), false) {
		return nil
	}
	return OutOfTouch()
}

// OutOfTouch returns the error of a broker that can't tell whether something is missing. Client libraries retry it.
func OutOfTouch() *amqp.Error {
	return amqp.ConnectionForced("this broker has no answer from a majority of the brokers, so it can't tell what exists; try another broker").
		OfKind(amqp.KindShutdown)
}

// Complete gives a publish its final route. The argument "more" has the routing keys in the publish's CC and BCC
// headers. isAnswered says that its channel has confirms or transactions.
//
// The first row that fits decides how the route is verified. "Way" refers to the three ways in the package comment.
//
//	the publish                                         way   Complete
//	needs no check: see isNeeded                        -     returns at once
//	names one existing queue, and has no further keys   1     returns at once, and sets in.Unproved
//	uses the default exchange in any other way          3     waits for a refresh
//	may go ahead of a proof that is still running       2     returns at once, and sets in.Unproved
//	is any other publish                                3     waits for a proof
//
// in.Unproved leaves the check for later: the caller must make it before it answers. After a wait, Complete routes the
// publish again, because the topology may have changed. If the wait has failed, it sets in.Unrefreshed.
func (v *Verifier) Complete(in *Publish, more []string, properties amqp.RawProperties, isAnswered bool) error {
	r := in.Route
	hasMoreKeys := len(more) > 0
	var cover *refresh // a refresh or a proof that began after the publish arrived
	switch {
	case !v.isNeeded(isAnswered):
		return v.routeByHeaders(in, more, properties)
	case len(r.Exchange) == 0 && r.Fanout == 1 && !r.mayOutliveName && !hasMoreKeys:
		// No new binding can matter here. If the queue is deleted, its group reports that. A route with mayOutliveName
		// belongs to the next case: the topology may delete its queue without asking the group, which then reports
		// nothing.
		in.Unproved = UnprovedRoute{route: r}
		return nil
	case len(r.Exchange) == 0:
		// The name may belong to a queue that this broker lacks.
		cover = v.coverByRefresh()
	default:
		cover = v.coverByProof()
		if wentAhead, err := v.tryGoAhead(cover, in, more, properties); wentAhead || err != nil {
			return err
		}
	}
	// During a network partition, the wait can't succeed, so it normally ends after shortPatience. It goes on if both
	// of these hold, because failing early would then gain nothing:
	//   - mayBeRepeated: an unrefreshed publish of this kind fails, and its client must repeat it.
	//   - mayBeDurable: the repetition may go to a queue on disk, and would then wait for a majority too.
	mayBeDurable := r.Movable > 0 || r.Varies || hasMoreKeys // Movable counts the queues on disk.
	mayBeRepeated := isAnswered || in.Options.Sequence > 0
	in.Unrefreshed = !v.awaitRefresh(cover, mayBeDurable && mayBeRepeated)
	return v.routeAgain(in, more, properties)
}

// tryGoAhead reports whether a publish is submitted while its proof is still running. If so, it sets in.Unproved.
func (v *Verifier) tryGoAhead(cover *refresh, in *Publish, more []string, properties amqp.RawProperties) (bool, error) {
	// Going ahead needs an admission: this broker's entry in the topology, which makes each change wait for this broker
	// before it is answered.
	if cover.proof.Admission() == 0 || base.IsClosed(cover.done) {
		return false, nil
	}
	// The present route may be older than that admission.
	if err := v.routeAgain(in, more, properties); err != nil {
		return false, err
	}
	if !v.mayGoAhead(in) {
		return false, nil
	}
	in.Unproved = UnprovedRoute{route: in.Route, proof: cover.proof}
	cover.wentAhead = true
	return true, nil
}

// routeAgain routes a publish by the present topology.
func (v *Verifier) routeAgain(in *Publish, more []string, properties amqp.RawProperties) (err error) {
	in.Route, err = v.Router.Find(in.Route.Exchange, in.Route.Key)
	if err != nil {
		return err
	}
	return v.routeByHeaders(in, more, properties)
}

// routeByHeaders computes a route for this one message, if its exchange and key alone don't decide. That is so if the
// route depends on the message (Route.Varies), or if the message has further keys in CC or BCC, or a Finder.
func (v *Verifier) routeByHeaders(in *Publish, more []string, properties amqp.RawProperties) (err error) {
	find := in.Finder
	if find == nil && in.IsDelayed {
		if find, err = v.Router.finderOfDelayed(in); err != nil {
			return err
		}
	}
	if !in.Route.Varies && len(more) == 0 && find == nil {
		return nil
	}
	in.Route, err = v.Router.ofMessage(in.Route, more, properties, &in.Options, find)
	if err == nil {
		in.RouteBytes = in.Route.size()
	}
	return err
}

// mayGoAhead reports whether a publish may be submitted before its proof. Such a publish fails if its route turns out to
// be outdated, and its client must repeat it. So these publishes wait instead:
//
//   - those of the broker's own clients, some of which can't repeat a publish;
//   - a publish with a sequence number, unless each queue can record that number itself. A group normally records the
//     number once for all its queues. It would drop the repetition as a duplicate, so the queue that the publish has
//     missed would never get the message;
//   - an unroutable publish, because there is nothing to submit.
func (v *Verifier) mayGoAhead(in *Publish) bool {
	if len(in.Route.Targets) == 0 || v.InProcess {
		return false
	}
	return in.Options.Sequence == 0 || v.Producers.MayRecordForEachQueue(&in.Options, in.Route)
}

// coverByRefresh returns a refresh that began after the connection's latest input arrived. It begins one only if the
// latest refresh is too old for that, and doesn't wait. So 100 publishes that arrive in one read share one refresh.
func (v *Verifier) coverByRefresh() *refresh {
	if v.refresh.missesInput(v.Input) {
		v.refresh.renew(v.Router.Broker.Metadata.BeginRefresh())
	}
	return &v.refresh
}

// coverByProof is like coverByRefresh, for a proof.
func (v *Verifier) coverByProof() *refresh {
	if v.proved.missesInput(v.Input) {
		v.proved.proof = v.Router.Broker.Metadata.BeginProof()
		v.proved.renew(v.proved.proof.Done())
	}
	return &v.proved
}

// awaitRefresh makes the reader wait for r, which is a refresh or a proof, and reports whether r has succeeded.
// Wait.timeLeft has the time limits.
func (v *Verifier) awaitRefresh(r *refresh, evenIfPartitioned bool) bool {
	if !base.IsClosed(r.done) {
		v.Reader.Await(Wait{of: v, done: r.done, since: r.since, evenIfPartitioned: evenIfPartitioned})
	}
	return base.IsClosed(r.done)
}
