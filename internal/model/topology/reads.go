package topology

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// compareOrdinals orders queues by the time of their declaration, oldest first.
func compareOrdinals(a, b *Queue) int { return cmp.Compare(a.ordinal, b.ordinal) }

func compareExchanges(a, b *Exchange) int {
	return cmp.Or(strings.Compare(a.Vhost, b.Vhost), strings.Compare(a.Name, b.Name))
}

// Vhost returns the named vhost.
func (s *State) Vhost(name string) (Vhost, bool) {
	if h := s.vhosts[name]; h != nil {
		return h.Vhost, true
	}
	return Vhost{}, false
}

// Vhosts lists all vhosts, sorted by name.
func (s *State) Vhosts() []Vhost {
	var list []Vhost
	for _, name := range slices.Sorted(maps.Keys(s.vhosts)) {
		list = append(list, s.vhosts[name].Vhost)
	}
	return list
}

// Queue returns the named queue, or nil. It never returns a hidden queue (an exchange's history, or a trace's
// stream), because clients must not reach one.
func (s *State) Queue(vhost, name string) *Queue { return s.vhosts.visibleQueue(vhost, name) }

// RegisteredQueue is like the method Queue, but also finds hidden queues.
func (s *State) RegisteredQueue(vhost, name string) *Queue { return s.vhosts.queue(vhost, name) }

// QueueByID returns the queue with the given id, or nil.
func (s *State) QueueByID(id entry.QueueID) *Queue { return s.registry.byID[id] }

// Queues lists a vhost's queues, sorted by name. It omits hidden queues. O(n log n).
func (s *State) Queues(vhost string) []*Queue {
	h := s.vhosts[vhost]
	if h == nil {
		return nil
	}
	list := slices.SortedFunc(maps.Values(h.queues), func(a, b *Queue) int { return strings.Compare(a.Name, b.Name) })
	return slices.DeleteFunc(list, (*Queue).IsHidden)
}

// Count returns the number of vhosts, exchanges and bindings, without the default exchanges'
// implied bindings. O(exchanges).
func (s *State) Count() (vhosts, exchanges, bindings int) {
	for _, h := range s.vhosts {
		exchanges += len(h.exchanges)
		for _, x := range h.exchanges {
			bindings += len(x.out)
		}
	}
	return len(s.vhosts), exchanges, bindings
}

// Exchange returns the named exchange, or nil. The default exchange is named "".
func (s *State) Exchange(vhost, name string) *Exchange {
	if h := s.vhosts[vhost]; h != nil {
		if x := h.exchanges[name]; x != nil {
			return &x.Exchange
		}
	}
	return nil
}

// Exchanges lists a vhost's exchanges, sorted by name. The default exchange comes first.
func (s *State) Exchanges(vhost string) []*Exchange {
	h := s.vhosts[vhost]
	if h == nil {
		return nil
	}
	list := make([]*Exchange, 0, len(h.exchanges))
	for _, x := range h.exchanges {
		list = append(list, &x.Exchange)
	}
	slices.SortFunc(list, compareExchanges)
	return list
}

// Bindings lists a vhost's bindings, sorted by source, destination, key and arguments.
// It omits the default exchange's implied bindings. O(n log n).
func (s *State) Bindings(vhost string) []Binding {
	h := s.vhosts[vhost]
	if h == nil {
		return nil
	}
	var list []*binding
	for _, x := range h.exchanges {
		list = slices.AppendSeq(list, maps.Values(x.out))
	}
	return views(list)
}

// HasBinding reports whether a binding equal to b exists.
func (s *State) HasBinding(b *Binding) bool {
	h := s.vhosts[b.Vhost]
	if h == nil {
		return false
	}
	wanted, r := h.resolve(b)
	return r.Code == OK && wanted.source.out[wanted.identity()] != nil
}

// BindingsToQueue lists the bindings to a queue.
func (s *State) BindingsToQueue(vhost, queue string) []Binding {
	return s.vhosts.bindingsTo(vhost, queue)
}

// UnsortedBindings yields the bindings of all vhosts in any order, each with its encoded
// arguments. O(n).
func (s *State) UnsortedBindings() iter.Seq2[Binding, string] {
	return func(yield func(Binding, string) bool) {
		for _, h := range s.vhosts {
			for _, x := range h.exchanges {
				for _, b := range x.out {
					if !yield(b.view(), b.arguments) {
						return
					}
				}
			}
		}
	}
}

// UnsortedBindingsTo is like UnsortedBindings, but yields only the bindings to one queue or exchange.
func (s *State) UnsortedBindingsTo(vhost, destination string, toExchange bool) iter.Seq2[Binding, string] {
	var in []*binding
	switch h := s.vhosts[vhost]; {
	case h == nil:
	case toExchange && h.exchanges[destination] != nil:
		in = h.exchanges[destination].in
	case !toExchange && h.queues[destination] != nil:
		in = *h.queues[destination].in
	}
	return func(yield func(Binding, string) bool) {
		for _, b := range in {
			if !yield(b.view(), b.arguments) {
				return
			}
		}
	}
}

// views sorts the list in place, and returns its bindings in their exported form.
func views(list []*binding) []Binding {
	slices.SortFunc(list, compareBindings)
	out := make([]Binding, len(list))
	for i, b := range list {
		out[i] = b.view()
	}
	return out
}

// BindingsFrom lists the bindings whose source is the named exchange. O(n log n).
func (s *State) BindingsFrom(vhost, exchange string) []Binding {
	if h := s.vhosts[vhost]; h != nil && h.exchanges[exchange] != nil {
		return views(slices.Collect(maps.Values(h.exchanges[exchange].out)))
	}
	return nil
}
