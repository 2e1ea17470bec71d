package topology

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/policies"
)

// federated indexes a vhost's exchanges and queues whose policy names federation upstreams. With
// this index, planning links needs no scan of all queues.
type federated struct {
	exchanges map[string]*Exchange
	queues    map[string]*Queue
	changes   *uint64 // points to a counter in State.LinksVersion; a rise makes the brokers plan links again
}

// noteExchange records an exchange's new policies. They are nil for a deleted exchange.
func (f *federated) noteExchange(x *exchange, applied *policies.Applied) {
	noteFederated(&f.exchanges, x.Name, &x.Exchange, applied, f.changes)
}

// noteQueue is like noteExchange. As in RabbitMQ, a stream is never federated.
func (f *federated) noteQueue(q *Queue, applied *policies.Applied) {
	if !q.IsStream() {
		noteFederated(&f.queues, q.Name, q, applied, f.changes)
	}
}

// noteFederated puts an object into the index if its policies federate it, and removes it if they no longer do.
// Both cases count as a change.
func noteFederated[T any](index *map[string]*T, name string, object *T, applied *policies.Applied, changes *uint64) {
	switch {
	case applied.Federates():
		if *index == nil {
			*index = make(map[string]*T)
		}
		(*index)[name] = object
	case (*index)[name] != nil:
		delete(*index, name)
	default:
		return
	}
	*changes++
}

// Federated returns a vhost's exchanges and queues whose policy names federation upstreams. Exchanges
// are sorted by name, and queues by age. Objects that are not federated add nothing to the cost.
func (s *State) Federated(vhost string) ([]*Exchange, []*Queue) {
	h := s.vhosts[vhost]
	if h == nil {
		return nil, nil
	}
	exchanges := slices.SortedFunc(maps.Values(h.federated.exchanges), compareExchanges)
	return exchanges, slices.SortedFunc(maps.Values(h.federated.queues), compareOrdinals)
}
