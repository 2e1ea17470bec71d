package messaging

import (
	"cmp"
	"math/rand/v2"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/replicate"
)

// maxRoutes bounds a connection's route cache. It limits the number of routes plus the number of
// their queues.
const maxRoutes = 8192

// fewRoutes is how many routes a connection may cache even if all caches together are over their
// limit. routeBytes is the approximate size of a route, without its names and queues.
const fewRoutes, routeBytes = 64, 400

// route lists the destination queues for one exchange and routing key. It is valid while its
// basis holds. Owned by the connection's reader goroutine.
type route struct {
	exchange, key []byte
	basis         topology.Basis // only for a cached route
	relocations   uint64         // value of Metadata.Relocations before the route was computed or last checked
	relocating    bool           // one of the queues is about to be relocated: see relocation.go
	targets       []target
	// varies says that each message needs a route of its own, for example because of its headers. In
	// that case the route has no list of targets.
	varies       bool
	exchangeType countedType
	fanout       uint64          // number of queues
	movable      int             // number of queues that can be relocated: those on disk
	counts       *exchangeCounts // nil if the exchange isn't counted
	// deduplicated is the op that precedes each enqueue, if the route passes deduplicating exchanges.
	deduplicated []byte
}

// target holds a route's queues in one group.
type target struct {
	buffer *groupBuffer
	queues []entry.QueueID
	quorum replicate.Quorum // the strongest ack quorum among the queues
	// arrival is the highest arrival among the queues: see topology.Queue.PlaceBeforeEpochs.
	arrival uint64
	early   bool // promisesNothing is true for all the queues
}

// size returns the memory used by the route's queue ids, its op and its basis, in bytes.
func (r *route) size() (bytes int) {
	for i := range r.targets {
		bytes += 8 * cap(r.targets[i].queues)
	}
	return bytes + cap(r.deduplicated) + r.basis.Size()
}

// required returns the ack quorum for a publish to t. The headers of the publish can request a
// minimum quorum, which is passed in the parameter least.
func (t *target) required(least replicate.Quorum) replicate.Quorum {
	if least == replicate.QuorumLeader || t.buffer.id >= entry.Volatile {
		return t.quorum
	}
	return t.buffer.conn.service.quorums.Load().ForPublish(t.quorum, least)
}

// routeCache caches a connection's routes. A cached route has passed the checks that the exchange
// exists and that the user may write to it. A route that a change of the topology has touched is
// replaced at its next use. Owned by the reader.
type routeCache struct {
	version uint64
	last    *route
	routes  map[string]*route // keyed by exchange, a zero byte and routing key
	weight  int               // number of routes plus number of their queues
	counted int64             // bytes that this cache has added to Service.routes
	scratch []byte
	queues  []*topology.Queue
	passed  []topology.Deduplicated // of the route that is being made
}

// find returns the route of a publish, or the error that the publish causes.
func (rc *routeCache) find(c *Connection, exchange, key []byte) (*route, error) {
	if version := c.service.metadata.Version(); version != rc.version {
		c.adoptRelocations()
		rc.version = version
	}
	if c.grants != nil {
		c.ageGrants()
	}
	if rc.weight > maxRoutes {
		rc.forget(c)
		*rc = routeCache{version: rc.version, scratch: rc.scratch, queues: rc.queues}
	}
	if r := rc.last; r != nil && string(r.exchange) == string(exchange) && string(r.key) == string(key) && r.basis.Holds(rc.version) {
		return r, nil
	}
	rc.scratch = append(append(append(rc.scratch[:0], exchange...), 0), key...)
	if r := rc.routes[string(rc.scratch)]; r != nil {
		if r.basis.Holds(rc.version) {
			rc.last = r
			return r, nil
		}
		delete(rc.routes, string(rc.scratch))
		rc.count(c, r, -1)
	}
	var basis topology.Basis
	r, err := rc.make(c, exchange, topology.Message{Key: key, Basis: &basis})
	if err != nil {
		return nil, err
	}
	if r.relocating && c.awaitRelocation(r.relocations) {
		return rc.find(c, exchange, key)
	}
	r.basis, r.counts = basis, c.service.exchanges.of(c.service.metadata, c.vhost, string(r.exchange))
	if rc.routes == nil {
		rc.routes = make(map[string]*route)
	}
	rc.routes[string(rc.scratch)], rc.last = r, r
	if rc.count(c, r, 1) > c.service.held.limit && len(rc.routes) > fewRoutes {
		rc.dropSoon()
	}
	return r, nil
}

// dropSoon makes the next publish clear the cache.
func (rc *routeCache) dropSoon() { rc.weight = maxRoutes + 1 }

// count adds (sign 1) or subtracts (sign -1) the size of the route whose key is in rc.scratch. It returns
// the service's total.
func (rc *routeCache) count(c *Connection, r *route, sign int) int64 {
	rc.weight += sign * (1 + int(r.fanout))
	bytes := int64(sign * (routeBytes + 2*len(rc.scratch) + r.size()))
	rc.counted += bytes
	return c.service.routes.Add(bytes)
}

// forget subtracts this cache's size from the service's total.
func (rc *routeCache) forget(c *Connection) {
	c.service.routes.Add(-rc.counted)
	rc.counted = 0
}

// ofMessage returns the route of one message that has more than one key, or whose route varies.
func (rc *routeCache) ofMessage(c *Connection, r *route, more []string, properties amqp.RawProperties, o *queueargs.PublishOptions) (*route, error) {
	m := topology.Message{Key: r.key, More: more, Properties: properties, Chance: chanceOf(o), IsLocal: c.service.config.Leads}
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
		made, err := rc.make(c, r.exchange, m)
		if err != nil {
			return nil, err
		}
		if !made.relocating || !c.awaitRelocation(made.relocations) {
			made.counts = r.counts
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
func (rc *routeCache) make(c *Connection, exchange []byte, m topology.Message) (*route, error) {
	name := topology.StripName(string(exchange))
	r := &route{exchange: []byte(name), key: append([]byte(nil), m.Key...), relocations: c.service.metadata.Relocations()}
	var varies bool
	rc.passed, m.Deduplicated = nil, &rc.passed
	var routing error
	err := c.firstRefusal(c.may(topology.Write, topology.ExchangeKind, name), func(s *topology.State) *amqp.Error {
		x := s.Exchange(c.vhost, name)
		if x == nil {
			return topology.NoSuchExchange(c.vhost, name)
		}
		if refusal := cmp.Or(topology.CheckPublish(x), c.checkTopics(s, topology.Write, x, string(m.Key), m.More...)); refusal != nil {
			return refusal
		}
		r.exchangeType = countedTypeOf(x)
		rc.queues, varies, routing = s.RouteMessage(c.vhost, r.exchange, m, rc.queues[:0])
		return nil
	})
	if err = cmp.Or(err, routing); err != nil {
		return nil, err
	}
	defer clear(rc.queues)
	if r.varies = varies && m.Headers == nil; r.varies {
		return r, nil
	}
	r.fanout = uint64(len(rc.queues))
	if rc.passed != nil && c.service.metadata.FormatLevel() >= topology.FeatureLevel {
		r.deduplicated = queueargs.DeduplicatedOp(rc.passed, len(rc.queues))
	}
	for _, q := range rc.queues {
		if err := r.add(c, q); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// add adds a queue to the target of its group.
func (r *route) add(c *Connection, q *topology.Queue) error {
	r.relocating = r.relocating || q.Next != 0
	b := c.groupBuffer(q.Group)
	if b == nil {
		return notHere(q)
	}
	quorum, arrival := c.service.quorums.Load().OfQueue(q), q.PlaceBeforeEpochs().Arrival
	if q.Group < entry.Volatile {
		r.movable++
	}
	for i := range r.targets {
		if t := &r.targets[i]; t.buffer == b {
			t.arrival, t.early = max(t.arrival, arrival), t.early && promisesNothing(q)
			t.queues, t.quorum = append(t.queues, q.ID), c.service.quorums.Load().Stronger(t.quorum, quorum)
			return nil
		}
	}
	r.targets = append(r.targets, target{b, []entry.QueueID{q.ID}, quorum, arrival, promisesNothing(q)})
	return nil
}
