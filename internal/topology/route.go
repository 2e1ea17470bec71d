package topology

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

// walk is the state of routing one message.
type walk struct {
	key     []byte
	more    []string // further keys, from CC and BCC
	headers func() amqp.Table
	table   amqp.Table
	parsed  bool // set once w.headers has been called

	dst []*Queue
	// leaves is the number of leaves that added destinations. A leaf holds the destinations for one key
	// of a routing index. While only one leaf has added destinations, dst is sorted and has no duplicates.
	leaves int
	// If the message has several keys, this map holds the visited leaves. Without the map, each key
	// that matches a leaf would add the leaf's queues to dst again.
	seen map[*leaf]bool
	// exchanges holds the exchanges reached so far. Each is visited once, so that cycles terminate.
	exchanges smallSet[*exchange]
}

func (w *walk) push(x *exchange) { w.exchanges.add(x) }

func (w *walk) headersTable() amqp.Table {
	if !w.parsed && w.headers != nil {
		w.table = w.headers()
	}
	w.parsed = true
	return w.table
}

// Route appends to dst the queues that get a message published to the named exchange. Each queue
// appears once, in declaration order. Route follows bindings between exchanges. If an exchange has
// no matching binding, Route follows its alternate exchange. Route gets the message's headers by
// calling headers(), at most once, and only if an exchange needs them; a nil function means no
// headers. The only errors are NoSuchVhost and NoSuchExchange. For a publish, also call CheckPublish.
//
// The slice more holds the keys of the message's CC and BCC headers. At every exchange on the
// way, a binding matches if it matches any of the message's keys.
//
// Nothing is allocated if dst has enough capacity and the message has one key, reaches few
// exchanges and has no long header.
func (s *State) Route(vhost string, name, key []byte, headers func() amqp.Table, dst []*Queue, more ...string) ([]*Queue, error) {
	v := s.vhosts[vhost]
	if v == nil {
		return dst, NoSuchVhost(vhost)
	}
	before := len(dst)
	if len(name) == 0 {
		if q := v.queues[string(key)]; q != nil {
			dst = append(dst, q)
		}
		for _, key := range more {
			if q := v.queues[key]; q != nil {
				dst = append(dst, q)
			}
		}
		return sortUnique(dst, before), nil
	}
	x := v.exchanges[string(name)]
	if x == nil {
		return dst, NoSuchExchange(vhost, string(name))
	}
	w := walk{key: key, more: more, headers: headers, dst: dst}
	if len(more) > 0 {
		w.seen = make(map[*leaf]bool)
	}
	w.push(x)
	for i := 0; i < w.exchanges.len(); i++ {
		v.visit(w.exchanges.at(i), &w)
	}
	if w.leaves > 1 {
		return sortUnique(w.dst, before), nil
	}
	return w.dst, nil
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
	before := w.leaves
	switch x.kind {
	case direct:
		if l := x.direct[string(w.key)]; l != nil {
			l.visit(w)
		}
		for _, key := range w.more {
			if l := x.direct[key]; l != nil {
				l.visit(w)
			}
		}
	case fanout:
		if x.downstream == nil || MayTravel(w.headersTable(), *x.downstream) {
			x.fanout.visit(w)
		}
	case topic:
		x.topic.match(w.key, w)
		for _, key := range w.more {
			x.topic.match([]byte(key), w)
		}
	case headers:
		x.headers.match(w)
	}
	if w.leaves == before && x.alternate != "" {
		if alternate := v.exchanges[x.alternate]; alternate != nil {
			w.push(alternate)
		}
	}
}
