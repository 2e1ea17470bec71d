package topology

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/matching"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Message holds the parts of a message by which exchanges route.
type Message struct {
	Key []byte
	// More holds the keys of the message's CC and BCC headers. A binding matches if it matches any of the message's
	// keys. The exchange types that hash a key use only the field Key.
	More []string
	// Headers returns the message's headers. It is called at most once, and only if an exchange needs
	// them. A nil function means no headers.
	Headers    func() amqp.Table
	Properties amqp.RawProperties
	// Chance is the seed for the exchanges that choose a random binding. A caller that may route one message twice
	// passes the same number, so that the second attempt reaches the queue that can recognize the duplicate.
	Chance uint64
	// IsLocal reports whether this broker leads a queue. A nil function means that no queue is local.
	IsLocal func(*Queue) bool
	// Deduplicated, if not nil, gets the queues that the message reaches only through deduplicating exchanges. Such
	// an exchange drops no duplicates itself: these queues must do that for it.
	Deduplicated *[]Deduplicated
	// Basis, if not nil, records what the route depends on, for a caller that caches the route.
	Basis *Basis
	// Passed, if not nil, gets the names of the exchanges that the message reaches after the first one.
	Passed *[]string
}

// walk is the state of routing one message.
type walk struct {
	Message
	table  amqp.Table
	parsed bool // set once w.table holds the headers
	varies bool // set once an exchange has used more of the message than its keys

	dst []*Queue
	// leaves is the number of leaves that added destinations. A leaf holds the destinations for one key
	// of a routing index. While only one leaf has added destinations, dst is sorted and has no duplicates.
	leaves int
	// If the message has several keys, this map holds the visited leaves. Without the map, each key
	// that matches a leaf would add the leaf's queues to dst again.
	seen map[*leaf]bool
	// exchanges holds the exchanges reached so far. Each is visited once, so that cycles terminate.
	exchanges matching.SmallSet[*exchange]
}

func (w *walk) push(x *exchange) { w.exchanges.Add(x) }

// follow adds the destination of one binding. The binding counts as a leaf of its own.
func (w *walk) follow(b *binding) {
	w.leaves++
	if b.queue != nil {
		w.dst = append(w.dst, b.queue)
	} else {
		w.push(b.exchange)
	}
}

// parsedHeaders returns the message's headers, which it parses only once. The route now depends on more than the
// keys, so it sets w.varies.
func (w *walk) parsedHeaders() amqp.Table {
	if !w.parsed && w.Headers != nil {
		w.table = w.Headers()
	}
	w.parsed, w.varies = true, true
	return w.table
}

// Route is RouteMessage for a message that has only keys and headers.
func (s *State) Route(vhost string, name, key []byte, headers func() amqp.Table, dst []*Queue, more ...string) ([]*Queue, error) {
	dst, _, err := s.RouteMessage(vhost, name, Message{Key: key, More: more, Headers: headers}, dst)
	return dst, err
}

// RouteMessage appends to dst the queues that get a message published to the named exchange. Each queue
// appears once, in declaration order. RouteMessage follows bindings between exchanges. If an exchange has
// no matching binding, RouteMessage follows its alternate exchange. The only errors are NoSuchVhost and
// NoSuchExchange. RouteMessage accepts an internal exchange, so for a client's publish also call CheckPublish, which
// refuses one.
//
// The result "varies" is true if another message with the same keys may reach other queues. Such a
// route must not be cached.
//
// Nothing is allocated if dst has enough capacity and the message has one key, reaches few
// exchanges and has no long header.
func (s *State) RouteMessage(vhost string, name []byte, m Message, dst []*Queue) (queues []*Queue, varies bool, err error) {
	v := s.vhosts[vhost]
	if v == nil {
		return dst, false, NoSuchVhost(vhost)
	}
	before := len(dst)
	m.Basis.note(s.stamp) // A stamp counts changes. A cached route is valid while its noted stamps stay the same.
	if len(name) == 0 {   // the default exchange
		dst = v.appendNamed(dst, m.Key, m.Basis)
		for _, key := range m.More {
			dst = v.appendNamed(dst, []byte(key), m.Basis)
		}
		return sortUnique(dst, before), false, nil
	}
	x := v.exchanges[string(name)]
	if x == nil {
		return dst, false, NoSuchExchange(vhost, string(name))
	}
	w := walk{Message: m, dst: dst}
	if len(m.More) > 0 {
		w.seen = make(map[*leaf]bool)
	}
	w.push(x)
	// A visit may add further exchanges to w.exchanges, which this loop then visits too. If the caller has set
	// m.Deduplicated, the loop postpones the deduplicating exchanges. It thus finds all queues that the message
	// reaches without them, and any further queue that they add afterwards belongs in m.Deduplicated.
	var deduplicating []*exchange
	for i := 0; i < w.exchanges.Len(); i++ {
		if x := w.exchanges.At(i); x.deduplication != nil && m.Deduplicated != nil {
			deduplicating = append(deduplicating, x)
		} else {
			v.visit(x, &w)
		}
	}
	if deduplicating != nil {
		*m.Deduplicated = v.visitDeduplicating(&w, deduplicating)
	}
	if m.Passed != nil {
		for i := 1; i < w.exchanges.Len(); i++ {
			*m.Passed = append(*m.Passed, w.exchanges.At(i).Name)
		}
	}
	if w.leaves > 1 {
		w.dst = sortUnique(w.dst, before)
	}
	return w.dst, w.varies, nil
}

// appendNamed routes a key as the default exchange does: to the queue of that name, if there is one.
func (v *vhost) appendNamed(dst []*Queue, key []byte, basis *Basis) []*Queue {
	q := v.visibleQueue(key)
	basis.noteQueue(v, q)
	if q == nil {
		return dst
	}
	return append(dst, q)
}

// sortUnique sorts queues[from:] in the order of their declaration, and removes duplicates there.
func sortUnique(queues []*Queue, from int) []*Queue {
	found := queues[from:]
	if len(found) < 2 {
		return queues
	}
	slices.SortFunc(found, compareOrdinals)
	return queues[:from+len(slices.Compact(found))]
}

// visit adds the destinations to which x routes the message.
func (v *vhost) visit(x *exchange, w *walk) {
	w.Basis.note(x.stamp)
	before := w.leaves
	switch x.kind {
	case direct:
		if l := x.direct[string(w.Key)]; l != nil {
			l.visit(w)
		}
		for _, key := range w.More {
			if l := x.direct[key]; l != nil {
				l.visit(w)
			}
		}
	case fanout:
		// The exchange of a federation link drops a message that would circle, or has made too many hops.
		if x.downstream == nil || MayTravel(w.parsedHeaders(), *x.downstream) {
			x.fanout.visit(w)
		}
	case topic:
		visit := func(l *leaf) { l.visit(w) }
		x.topic.Match(w.Key, visit)
		for _, key := range w.More {
			x.topic.Match([]byte(key), visit)
		}
	case headers:
		x.headers.match(w)
	default:
		x.choose(w) // The other kinds pick one binding, by hash or by chance.
	}
	if w.leaves == before && x.alternate != "" { // No binding of x has matched.
		if alternate := v.exchanges[x.alternate]; alternate != nil {
			w.push(alternate)
		} else {
			// The alternate exchange may be declared later, which must invalidate a cached route.
			w.Basis.note(v.additions)
		}
	}
	if x.history != "" { // An x-recent-history exchange also routes to the queue that keeps its history.
		v.visitHistory(x, w)
	}
}
