package routing

import (
	"cmp"
	"math/rand/v2"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
	"github.com/mirrormq/mirrormq/replicate"
)

// maxRoutes bounds a connection's route cache. It limits the number of routes plus the number of
// their queues.
const maxRoutes = 8192

// fewRoutes is how many routes a connection may cache even if all caches together are over their
// limit, or if it uses none of them again. routeBytes is the approximate size of a route, without its names and queues.
const fewRoutes, routeBytes = 64, 400

// Router owns a connection's cache of routes. A cached route has passed the checks that the exchange exists and that the
// user may write to it. A route that a change of the topology has touched is replaced at its next use.
// Only the connection's reader may use the router.
//
// A publish calls up to three methods, as its parts arrive:
//
//	Find        when the exchange and the key are known; it uses the cache
//	ofMessage   when the properties are known, but only if the key alone doesn't decide the route
//	Follow      when the body is complete, in case a queue was relocated meanwhile
//
// Each of them waits while one of the route's queues is held, which means that it is about to change its group
// (Queue.Next is set). A closing connection doesn't wait, and gets a route with the flag Relocating.
type Router struct {
	Broker    *Broker
	Access    *access.Checker
	Submitter Submitter
	Vhost     string
	Owner     string // names the connection as the owner of exclusive queues

	version uint64 // of the topology, at the last publish
	rights  uint64 // Access.Version when the cache was last emptied
	last    *Route
	routes  map[string]*Route // keyed by the exchange's length, the exchange and the routing key
	weight  int               // number of routes plus number of their queues
	counted int64             // bytes that this cache has added to Broker.Memory
	// overBudget says that all caches together are too large, so the next publish empties this one.
	overBudget bool
	// reused counts the cached routes that a later publish has found. turnedAway counts the routes that were not cached,
	// since reused last grew.
	reused, turnedAway int

	scratch []byte // the map key of the route that Find is looking for
	queues  []*topology.Queue
	passed  []topology.Deduplicated // the deduplicating exchanges on the route that is being made
}

// Submitter holds the publishes that a connection has routed, until it submits them to their groups.
type Submitter interface {
	// BufferFor returns the buffer for a queue's group, or an error if this broker can't reach that group.
	BufferFor(*topology.Queue) (Buffer, error)
	// AdoptRelocations submits the publishes that were routed before the latest relocation.
	AdoptRelocations()
	// AwaitRelocation waits briefly until Metadata.Relocations differs from the given value. It returns false if the
	// connection closes, and so must stop waiting.
	AwaitRelocation(since uint64) bool
}

// Find returns the route of a publish, or the error that the publish causes.
func (rt *Router) Find(exchange, key []byte) (*Route, error) {
	rt.catchUp()
	if r := rt.cached(exchange, key); r != nil {
		return r, nil
	}
	var basis topology.Basis
	r, err := rt.make(exchange, topology.Message{Key: key, Basis: &basis}, nil)
	if err != nil {
		return nil, err
	}
	if r.Relocating && rt.Submitter.AwaitRelocation(r.Relocations) {
		return rt.Find(exchange, key)
	}
	r.basis = basis
	r.Counts = rt.Broker.exchanges.of(rt.Broker.Metadata, rt.Vhost, string(r.Exchange))
	rt.add(r)
	return r, nil
}

// catchUp handles the changes since the last publish. It empties the cache if the user's rights have changed, or if the
// cache is too large. It also does so if the cache is full of routes that don't come again, so that others get a chance.
func (rt *Router) catchUp() {
	// If the topology has changed, a queue's relocation may have taken a step. The relocation then waits until this
	// connection has submitted the publishes that it routed before that step.
	if version := rt.Broker.Metadata.Version(); version != rt.version {
		rt.Submitter.AdoptRelocations()
		rt.version = version
	}
	// Rights from a remote backend expire. AgeGrants then changes Access.Version.
	if rt.Access.HasOwnRights() {
		rt.Access.AgeGrants()
	}
	if rt.overBudget || rt.weight > maxRoutes || rt.turnedAway > maxRoutes || rt.rights != rt.Access.Version() {
		rt.empty()
	}
}

// cached returns a valid route from the cache. A route is valid while nothing has changed in its basis, the parts of
// the topology from which it was computed. If there is none, cached returns nil, and leaves the map key in rt.scratch.
func (rt *Router) cached(exchange, key []byte) *Route {
	if r := rt.last; r != nil {
		matches := string(r.Exchange) == string(exchange) && string(r.Key) == string(key)
		if matches && r.basis.Holds(rt.version) {
			return r
		}
	}
	rt.scratch = append(varint.AppendBytes(rt.scratch[:0], exchange), key...)
	r := rt.routes[string(rt.scratch)]
	if r == nil {
		return nil
	}
	if !r.basis.Holds(rt.version) {
		rt.remove(r)
		return nil
	}
	if !r.isReused {
		r.isReused = true
		rt.reused++
		rt.turnedAway = 0
	}
	rt.last = r
	return r
}

// add caches a route under the key in rt.scratch, if the cache may grow. Each route that is used again earns room for
// another one. So the cache stays small for routing keys that contain an id, and takes many recurring keys in a few passes.
func (rt *Router) add(r *Route) {
	rt.last = r
	if len(rt.routes) >= fewRoutes+2*rt.reused {
		rt.turnedAway++
		return
	}
	if rt.routes == nil {
		rt.routes = make(map[string]*Route)
	}
	rt.routes[string(rt.scratch)] = r
	weight, bytes := rt.costOf(r)
	rt.weight += weight
	rt.counted += bytes
	total := rt.Broker.Memory.Add(bytes)
	rt.overBudget = total > rt.Broker.Memory.Limit && len(rt.routes) > fewRoutes
}

// remove takes the route with the key in rt.scratch out of the map.
func (rt *Router) remove(r *Route) {
	delete(rt.routes, string(rt.scratch))
	if r.isReused {
		rt.reused--
	}
	weight, bytes := rt.costOf(r)
	rt.weight -= weight
	rt.counted -= bytes
	rt.Broker.Memory.Add(-bytes)
}

// costOf returns what the route with the key in rt.scratch adds to rt.weight, and to Broker.Memory.
func (rt *Router) costOf(r *Route) (weight int, bytes int64) {
	// The names count twice, because both the route and the map's key hold them.
	return 1 + int(r.Fanout), int64(routeBytes + 2*len(rt.scratch) + r.size())
}

// empty drops all cached routes.
func (rt *Router) empty() {
	rt.Forget()
	rt.routes, rt.last = nil, nil
	rt.weight, rt.overBudget = 0, false
	rt.reused, rt.turnedAway = 0, 0
	rt.rights = rt.Access.Version()
}

// Forget returns the cache's memory to the broker's budget. Call it when the connection ends.
func (rt *Router) Forget() {
	rt.Broker.Memory.Add(-rt.counted)
	rt.counted = 0
}

// ofMessage returns the route of one message for which the cached route r is not enough: r.Varies is set, the
// message has more routing keys in its CC and BCC headers, or "find" is not nil. The result is not cached.
func (rt *Router) ofMessage(r *Route, more []string, properties amqp.RawProperties, o *queueargs.PublishOptions, find Finder) (*Route, error) {
	m := topology.Message{Key: r.Key, More: more, Properties: properties, Chance: chanceOf(o), IsLocal: rt.Broker.Leads}
	m.Headers = func() amqp.Table { return headersOf(properties) }
	// Compute the route again after each wait for a relocation.
	for {
		var basis topology.Basis
		m.Basis = &basis
		made, err := rt.make(r.Exchange, m, find)
		if err != nil {
			return nil, err
		}
		if !made.Relocating || !rt.Submitter.AwaitRelocation(made.Relocations) {
			made.Counts, made.basis, made.isOfMessage = r.Counts, basis, true
			rt.noteHistory(made, m, find)
			return made, nil
		}
	}
}

// headersOf returns a message's headers, or nil if it has none that can be parsed.
func headersOf(properties amqp.RawProperties) amqp.Table {
	raw, ok := properties.Headers()
	if !ok {
		return nil
	}
	t, err := raw.Parse()
	if err != nil {
		return nil
	}
	return t
}

// chanceOf returns the number that decides the random choices of a publish's exchanges. An idempotent producer's
// retry gets the same number as the first attempt, and so reaches the queue that can recognize the duplicate.
func chanceOf(o *queueargs.PublishOptions) uint64 {
	if o.Sequence > 0 {
		return topology.StableHash(o.Producer) + o.Sequence
	}
	return rand.Uint64()
}

// make computes the route of a message. If m.Headers is nil, only the message's key has arrived yet. If that key
// alone does not decide the route, the result has no queues, and has Route.Varies set.
func (rt *Router) make(exchange []byte, m topology.Message, find Finder) (*Route, error) {
	name := topology.StripName(string(exchange))
	r := &Route{Exchange: []byte(name), Key: append([]byte(nil), m.Key...), Relocations: rt.Broker.Metadata.Relocations()}
	varies, err := rt.findQueues(r, name, m, find)
	if err != nil {
		return nil, err
	}
	defer clear(rt.queues)
	r.Varies = varies && m.Headers == nil
	if r.Varies {
		return r, nil
	}
	r.Fanout = uint64(len(rt.queues))
	if served := topology.ServedBy(rt.queues, m.Chance); len(served.Queues) > 0 {
		r.Served = served.Key()
	}
	if rt.passed != nil {
		r.Deduplicated = queueargs.DeduplicatedOp(rt.passed, len(rt.queues))
	}
	for _, q := range rt.queues {
		if err := rt.addQueue(r, q); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// findQueues checks that the user may publish a message to the named exchange. Under the same lock, it sets rt.queues,
// rt.passed and r.ExchangeType. It reports whether the queues depend on more than the message's key.
func (rt *Router) findQueues(r *Route, name string, m topology.Message, find Finder) (varies bool, _ error) {
	if find == nil {
		find = (*topology.State).RouteMessage
	}
	rt.passed = nil
	m.Deduplicated = &rt.passed // RouteMessage fills it.
	var routeErr error
	err := rt.Access.FirstLocalRefusal(rt.Access.Needs(users.Write, topology.ExchangeKind, name), func(s *topology.State) *amqp.Error {
		x := s.Exchange(rt.Vhost, name)
		if x == nil {
			return topology.NoSuchExchange(rt.Vhost, name)
		}
		refusal := cmp.Or(topology.CheckPublish(x), rt.Access.CheckTopics(s, users.Write, x, string(m.Key), m.More...))
		if refusal != nil {
			return refusal
		}
		r.ExchangeType = countedTypeOf(x)
		r.delays = x.HoldsDelayed()
		rt.queues, varies, routeErr = find(s, rt.Vhost, r.Exchange, m, rt.queues[:0])
		return nil
	})
	return varies, cmp.Or(err, routeErr)
}

// addQueue adds a queue to a route, in the target of the queue's group.
func (rt *Router) addQueue(r *Route, q *topology.Queue) error {
	r.Relocating = r.Relocating || q.Next != 0
	r.mayOutliveName = r.mayOutliveName || (q.MayOutliveName() && q.Owner != rt.Owner)
	b, err := rt.Submitter.BufferFor(q)
	if err != nil {
		return err
	}
	// The arrival becomes part of an idempotent producer's name, so that a retry reaches a relocated queue. It is 0
	// unless the queue was relocated at an old format level: see Target.Arrival.
	quorum, arrival := rt.Broker.Quorums.Load().OfQueue(q), q.PlaceBeforeEpochs().Arrival
	if !q.InMemory() {
		r.Movable++
	}
	isHistory := q.IsHistory()
	if isHistory { // A bind reads only committed messages.
		quorum = rt.Broker.Quorums.Load().Stronger(quorum, replicate.QuorumMajority)
	}
	for i := range r.Targets {
		if t := &r.Targets[i]; t.Buffer == b {
			t.Arrival = max(t.Arrival, arrival)
			t.Early = t.Early && PromisesNothing(q)
			t.HasHistory = t.HasHistory || isHistory
			t.Queues = append(t.Queues, q.ID)
			t.Quorum = rt.Broker.Quorums.Load().Stronger(t.Quorum, quorum)
			return nil
		}
	}
	r.Targets = append(r.Targets, Target{
		Buffer: b, Queues: []entry.QueueID{q.ID}, Quorum: quorum, Arrival: arrival, Early: PromisesNothing(q), HasHistory: isHistory,
	})
	return nil
}

// Follow returns the current route of a fully received message. The destination queues may have changed group while
// the message was arriving. Follow keeps the same queues, and only looks up their groups again.
//
// Metadata.Relocations changes with each step of any queue's relocation, so usually one comparison shows that the route
// is current.
func (rt *Router) Follow(r *Route) *Route {
	for r.Relocations != rt.Broker.Metadata.Relocations() {
		next, allStay, err := rt.regroup(r)
		switch {
		case err != nil: // This broker can't reach a queue's group, so the route stays as it was.
			return r
		case allStay && !r.Relocating: // A route from during a hold needs the copy, even if that hold was cancelled.
			r.Relocations = next.Relocations
			return r
		case !next.Relocating:
			return next
		}
		if !rt.Submitter.AwaitRelocation(next.Relocations) {
			return next // The connection is closing.
		}
		next.Relocations = 0 // Force another check.
		r = next
	}
	return r
}

// regroup returns a copy of a route, with each queue in its present group. allStay says that each queue is in its old
// group, and is not held.
func (rt *Router) regroup(r *Route) (next *Route, allStay bool, _ error) {
	next = new(*r)
	next.Relocations = rt.Broker.Metadata.Relocations()
	next.Relocating, next.Targets, next.Movable = false, nil, 0
	allStay = true
	for i := range r.Targets {
		for _, id := range r.Targets[i].Queues {
			group := r.Targets[i].Buffer.GroupID()
			// For a deleted queue, CurrentRecord returns its argument, so that queue keeps its group.
			q := rt.Broker.CurrentRecord(&topology.Queue{ID: id, Group: group})
			allStay = allStay && q.Group == group && q.Next == 0
			if err := rt.addQueue(next, q); err != nil {
				return nil, false, err
			}
		}
	}
	return next, allStay, nil
}
