package topology

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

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

// Queue returns the named queue, or nil. It never returns a hidden queue, because clients must not reach one.
func (s *State) Queue(vhost, name string) *Queue {
	if isHiddenName(name) {
		return nil
	}
	return s.RegisteredQueue(vhost, name)
}

// RegisteredQueue is like the method Queue, but also finds hidden queues.
func (s *State) RegisteredQueue(vhost, name string) *Queue {
	if h := s.vhosts[vhost]; h != nil {
		return h.queues[name]
	}
	return nil
}

// QueueByID returns the queue with the given id, or nil.
func (s *State) QueueByID(id entry.QueueID) *Queue { return s.queues[id] }

// QueuesIn returns the number of queues in a group.
func (s *State) QueuesIn(g entry.GroupID) int { return s.inGroup[g] }

// StreamsIn returns the number of streams in a group.
func (s *State) StreamsIn(g entry.GroupID) int { return s.streamsIn[g] }

// Relocating lists the queues that are being relocated, in declaration order.
func (s *State) Relocating() []*Queue {
	if len(s.relocating) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Values(s.relocating), compareOrdinals)
}

// Queues lists a vhost's queues, sorted by name. It omits hidden queues. O(n log n).
func (s *State) Queues(vhost string) []*Queue {
	h := s.vhosts[vhost]
	if h == nil {
		return nil
	}
	list := slices.SortedFunc(maps.Values(h.queues), func(a, b *Queue) int { return strings.Compare(a.Name, b.Name) })
	return slices.DeleteFunc(list, (*Queue).IsHidden)
}

// AllQueues lists the queues of all vhosts in the order of their declaration.
// O(n log n).
func (s *State) AllQueues() []*Queue {
	return slices.SortedFunc(maps.Values(s.queues), compareOrdinals)
}

// UnsortedQueues lists the queues of all vhosts in any order. O(n).
func (s *State) UnsortedQueues() []*Queue {
	return slices.AppendSeq(make([]*Queue, 0, len(s.queues)), maps.Values(s.queues))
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

// QueuesOwnedBy lists a connection's exclusive queues.
func (s *State) QueuesOwnedBy(owner string) []*Queue {
	return slices.SortedFunc(maps.Values(s.owned[owner]), compareOrdinals)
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
	if q := s.Queue(vhost, queue); q != nil {
		return views(slices.Clone(*q.in))
	}
	return nil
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

func views(list []*binding) []Binding {
	slices.SortFunc(list, compareBindings)
	out := make([]Binding, len(list))
	for i, b := range list {
		out[i] = b.view()
	}
	return out
}

// User returns the named user, or nil.
func (s *State) User(name string) *User {
	if u := s.users[name]; u != nil {
		return &u.User
	}
	return nil
}

// Users lists all users, sorted by name.
func (s *State) Users() []*User {
	var list []*User
	for _, name := range slices.Sorted(maps.Keys(s.users)) {
		list = append(list, &s.users[name].User)
	}
	return list
}

// Permissions lists all permissions, sorted by user and vhost.
func (s *State) Permissions() []Permission {
	var list []Permission
	for _, name := range slices.Sorted(maps.Keys(s.users)) {
		u := s.users[name]
		for _, vhost := range slices.Sorted(maps.Keys(u.permissions)) {
			list = append(list, u.permissions[vhost].Permission)
		}
	}
	return list
}

// AccessVersion returns a number that changes with every change of a user, permission or vhost.
// Results of CheckAccess may be cached while the number stays the same.
func (s *State) AccessVersion() uint64 { return s.access }

// Replace prepares s, which was restored from a checkpoint, to replace the old state. It raises the
// access version of s above the old state's version, which invalidates cached access checks. A caller
// may still hold a *Queue from the old state. From now on, that *Queue reports the policies in s.
func (s *State) Replace(old *State) {
	s.access += old.access + 1
	old.stamp.Add(1) // No route of the old state stays valid.
	s.links.definitions += old.links.definitions
	s.links.assignments += old.links.assignments + 1
	s.hadPolicies = s.hadPolicies || old.hadPolicies
	for id, q := range s.queues {
		if was := old.queues[id]; was != nil {
			was.policies.Store(q.policies.Load())
			q.policies = was.policies
		}
	}
}

// CheckVhost returns nil if the user may open the vhost. Otherwise it returns the error 530 that
// answers connection.open.
func (s *State) CheckVhost(user, vhost string) *amqp.Error {
	if s.vhosts[vhost] == nil {
		return NoSuchVhost(vhost)
	}
	if u := s.users[user]; (u == nil || u.permissions[vhost] == nil) && !s.isOperator(user) {
		return VhostRefused(vhost, user)
	}
	return nil
}

// CheckAccess returns nil if the user may perform the action on the resource. Otherwise it returns
// error 403, which closes the channel. CheckAccess runs a regular expression, so cache the result while
// AccessVersion is unchanged.
func (s *State) CheckAccess(user, vhost string, action Action, kind ResourceKind, name string) *amqp.Error {
	asked := name
	if kind == ExchangeKind && name == "" {
		asked = "amq.default"
	}
	if u := s.users[user]; u != nil {
		if p := u.permissions[vhost]; p != nil && p.patterns[action].matches(asked) {
			return nil
		}
	} else if s.isOperator(user) {
		return nil
	}
	return AccessRefused(action, kind, asked, vhost, user)
}

// QueueCount returns the number of queues in all vhosts. O(1).
func (s *State) QueueCount() int { return len(s.queues) }
