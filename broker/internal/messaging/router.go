package messaging

import (
	"cmp"
	"math/rand/v2"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// maxRoutes bounds a connection's route cache. It limits the number of routes plus the number of
// their queues.
const maxRoutes = 8192

// fewRoutes is how many routes a connection may cache even if all caches together are over their
// limit. routeBytes is the approximate size of a route, without its names and queues.
const fewRoutes, routeBytes = 64, 400

// router finds the routes of a connection's publishes, and caches them. A cached route has passed the checks that the
// exchange exists and that the user may write to it. A route that a change of the topology has touched is
// replaced at its next use. The reader owns the router.
type router struct {
	service   *Service
	client    *clientInfo
	access    *access.Checker
	submitter *submitter

	version uint64 // of the topology, at the last publish
	rights  uint64 // access.Version when the cache was last emptied
	last    *route
	routes  map[string]*route // keyed by exchange, a zero byte and routing key
	weight  int               // number of routes plus number of their queues
	counted int64             // bytes that this cache has added to budget.Table.Routes
	scratch []byte
	queues  []*topology.Queue
	passed  []topology.Deduplicated // of the route that is being made
}

// find returns the route of a publish, or the error that the publish causes.
func (rt *router) find(exchange, key []byte) (*route, error) {
	if version := rt.service.metadata.Version(); version != rt.version {
		rt.submitter.adoptRelocations()
		rt.version = version
	}
	if rt.access.HasOwnRights() {
		rt.access.AgeGrants()
	}
	if rt.weight > maxRoutes || rt.rights != rt.access.Version() {
		rt.empty()
	}
	if r := rt.last; r != nil && string(r.exchange) == string(exchange) && string(r.key) == string(key) && r.basis.Holds(rt.version) {
		return r, nil
	}
	rt.scratch = append(append(append(rt.scratch[:0], exchange...), 0), key...)
	if r := rt.routes[string(rt.scratch)]; r != nil {
		if r.basis.Holds(rt.version) {
			rt.last = r
			return r, nil
		}
		delete(rt.routes, string(rt.scratch))
		rt.count(r, -1)
	}
	var basis topology.Basis
	r, err := rt.make(exchange, topology.Message{Key: key, Basis: &basis})
	if err != nil {
		return nil, err
	}
	if r.relocating && rt.submitter.awaitRelocation(r.relocations) {
		return rt.find(exchange, key)
	}
	r.basis = basis
	r.counts = rt.service.exchanges.of(rt.service.metadata, rt.client.vhost, string(r.exchange))
	if rt.routes == nil {
		rt.routes = make(map[string]*route)
	}
	rt.routes[string(rt.scratch)] = r
	rt.last = r
	total := rt.count(r, 1)
	if total > rt.service.held.Routes.Limit && len(rt.routes) > fewRoutes {
		rt.dropSoon()
	}
	return r, nil
}

// empty drops all cached routes.
func (rt *router) empty() {
	rt.forget()
	rt.routes, rt.last = nil, nil
	rt.weight = 0
	rt.rights = rt.access.Version()
}

// dropSoon makes the next publish clear the cache.
func (rt *router) dropSoon() { rt.weight = maxRoutes + 1 }

// count adds (sign 1) or subtracts (sign -1) the size of the route whose key is in rt.scratch. It returns
// the service's total.
func (rt *router) count(r *route, sign int) int64 {
	rt.weight += sign * (1 + int(r.fanout))
	bytes := int64(sign * (routeBytes + 2*len(rt.scratch) + r.size()))
	rt.counted += bytes
	return rt.service.held.Routes.Add(bytes)
}

// forget subtracts this cache's size from the service's total.
func (rt *router) forget() {
	rt.service.held.Routes.Add(-rt.counted)
	rt.counted = 0
}

// ofMessage returns the route of one message that has more than one key, or whose route varies.
func (rt *router) ofMessage(r *route, more []string, properties amqp.RawProperties, o *queueargs.PublishOptions) (*route, error) {
	m := topology.Message{Key: r.key, More: more, Properties: properties, Chance: chanceOf(o), IsLocal: rt.service.config.Leads}
	m.Headers = func() amqp.Table {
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
	for {
		var basis topology.Basis
		m.Basis = &basis
		made, err := rt.make(r.exchange, m)
		if err != nil {
			return nil, err
		}
		if !made.relocating || !rt.submitter.awaitRelocation(made.relocations) {
			made.counts, made.basis, made.isOfMessage = r.counts, basis, true
			return made, nil
		}
	}
}

// chanceOf returns topology.Message.Chance for a publish. An idempotent producer's retry gets the same
// number as the first attempt.
func chanceOf(o *queueargs.PublishOptions) uint64 {
	if o.Sequence > 0 {
		return topology.StableHash(o.Producer) + o.Sequence
	}
	return rand.Uint64()
}

// make computes the route of a message. If m.Headers is nil, only the message's key has arrived yet. If
// the key does not decide the route, the result has route.varies set.
func (rt *router) make(exchange []byte, m topology.Message) (*route, error) {
	name := topology.StripName(string(exchange))
	r := &route{exchange: []byte(name), key: append([]byte(nil), m.Key...), relocations: rt.service.metadata.Relocations()}
	var varies bool
	rt.passed, m.Deduplicated = nil, &rt.passed
	var routing error
	err := rt.access.FirstRefusal(rt.access.Needs(topology.Write, topology.ExchangeKind, name), func(s *topology.State) *amqp.Error {
		x := s.Exchange(rt.client.vhost, name)
		if x == nil {
			return topology.NoSuchExchange(rt.client.vhost, name)
		}
		refusal := cmp.Or(topology.CheckPublish(x), rt.access.CheckTopics(s, topology.Write, x, string(m.Key), m.More...))
		if refusal != nil {
			return refusal
		}
		r.exchangeType = countedTypeOf(x)
		rt.queues, varies, routing = s.RouteMessage(rt.client.vhost, r.exchange, m, rt.queues[:0])
		return nil
	})
	if err = cmp.Or(err, routing); err != nil {
		return nil, err
	}
	defer clear(rt.queues)
	r.varies = varies && m.Headers == nil
	if r.varies {
		return r, nil
	}
	r.fanout = uint64(len(rt.queues))
	if rt.passed != nil {
		r.deduplicated = queueargs.DeduplicatedOp(rt.passed, len(rt.queues))
	}
	for _, q := range rt.queues {
		if err := rt.addQueue(r, q); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// addQueue adds a queue to a route, in the target of the queue's group.
func (rt *router) addQueue(r *route, q *topology.Queue) error {
	r.relocating = r.relocating || q.Next != 0
	r.mayOutliveName = r.mayOutliveName || (q.MayOutliveName() && q.Owner != rt.client.id)
	b := rt.submitter.buffer(q.Group)
	if b == nil {
		return notHere(q)
	}
	quorum, arrival := rt.service.quorums.Load().OfQueue(q), q.PlaceBeforeEpochs().Arrival
	if q.Group < entry.Volatile {
		r.movable++
	}
	for i := range r.targets {
		if t := &r.targets[i]; t.buffer == b {
			t.arrival, t.early = max(t.arrival, arrival), t.early && promisesNothing(q)
			t.queues, t.quorum = append(t.queues, q.ID), rt.service.quorums.Load().Stronger(t.quorum, quorum)
			return nil
		}
	}
	r.targets = append(r.targets, target{b, []entry.QueueID{q.ID}, quorum, arrival, promisesNothing(q)})
	return nil
}

// follow returns the current route of a fully received message. The destination queues may
// have changed group while the message was arriving.
func (rt *router) follow(r *route) *route {
	for r.relocations != rt.service.metadata.Relocations() {
		next := *r
		next.relocations = rt.service.metadata.Relocations()
		next.relocating, next.targets, next.movable = false, nil, 0
		same := true
		for i := range r.targets {
			for _, id := range r.targets[i].queues {
				b := r.targets[i].buffer
				q := rt.service.currentRecord(&topology.Queue{ID: id, Group: b.id})
				same = same && q.Group == b.id && q.Next == 0
				if rt.addQueue(&next, q) != nil {
					return r // This broker can't reach the group. That error is reported elsewhere.
				}
			}
		}
		if same {
			r.relocations = next.relocations
			return r
		}
		if !next.relocating || !rt.submitter.awaitRelocation(next.relocations) {
			return &next
		}
		next.relocations = 0 // Force another check.
		r = &next
	}
	return r
}
