package topology

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// These are the names of the limits of vhosts and users. A negative value means no limit.
const (
	MaxConnections = "max-connections"
	MaxQueues      = "max-queues"   // applies to vhosts only
	MaxChannels    = "max-channels" // applies to users only
)

// Limits holds the limits of a vhost or a user, by name.
type Limits map[string]int64

// Of returns the limit with the given name, or false if that limit is not set.
func (l Limits) Of(name string) (int, bool) {
	n, limited := l[name]
	return int(n), limited && n >= 0
}

// OfClients reports whether connections or channels are limited. Both are counted cluster-wide.
func (l Limits) OfClients() bool {
	_, connections := l.Of(MaxConnections)
	_, channels := l.Of(MaxChannels)
	return connections || channels
}

// LimitOf identifies the vhost or user that limits apply to.
type LimitOf struct {
	User bool // true for a user, false for a vhost
	Name string
}

// KnowsLimit reports whether this vhost or user can have a limit with the given name.
func (of LimitOf) KnowsLimit(name string) bool {
	return name == MaxConnections || (name == MaxChannels && of.User) || (name == MaxQueues && !of.User)
}

type putLimit struct {
	of     LimitOf
	name   string
	value  int64
	remove bool
}

func (o putLimit) apply(s *State, fx *Effects) OpResult {
	limits := s.limitsOf(o.of)
	switch {
	case limits == nil && o.of.User:
		return OpResult{Code: NoUser, Name: o.of.Name}
	case limits == nil:
		return OpResult{Code: NoVhost, Name: o.of.Name}
	case !o.of.KnowsLimit(o.name):
		return OpResult{Code: Invalid, Name: o.name}
	}
	next := maps.Clone(*limits) // Readers may still hold the old map.
	if next == nil {
		next = make(Limits)
	}
	next[o.name] = o.value
	if o.remove {
		delete(next, o.name)
	}
	*limits, fx.LimitsChanged = next, true
	return OpResult{}
}

// limitsOf returns a pointer to the limits, or nil if the vhost or user does not exist.
func (s *State) limitsOf(of LimitOf) *Limits {
	if h := s.vhosts[of.Name]; h != nil && !of.User {
		return &h.limits
	}
	if u := s.users[of.Name]; u != nil && of.User {
		return &u.limits
	}
	return nil
}

// LimitsOf returns the limits of a vhost or a user.
func (s *State) LimitsOf(of LimitOf) Limits {
	if limits := s.limitsOf(of); limits != nil {
		return *limits
	}
	return nil
}

// Limited returns the vhosts and users that have limits: first the vhosts, then the users, each
// sorted by name.
func (s *State) Limited() (list []LimitOf) {
	for _, name := range slices.Sorted(maps.Keys(s.vhosts)) {
		if len(s.vhosts[name].limits) > 0 {
			list = append(list, LimitOf{Name: name})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.users)) {
		if len(s.users[name].limits) > 0 {
			list = append(list, LimitOf{true, name})
		}
	}
	return list
}

func parseLimit(r *varint.Reader) op {
	o := putLimit{}
	r.Flags(&o.of.User, &o.remove)
	o.of.Name, o.name, o.value = r.Text(), r.Text(), int64(r.Uint64())
	return o
}

// AppendPutLimit sets a limit.
func AppendPutLimit(dst []byte, of LimitOf, name string, value int64) []byte {
	return appendLimit(dst, of, name, value, false)
}

// AppendDeleteLimit removes a limit.
func AppendDeleteLimit(dst []byte, of LimitOf, name string) []byte {
	return appendLimit(dst, of, name, 0, true)
}

func appendLimit(dst []byte, of LimitOf, name string, value int64, remove bool) []byte {
	dst = varint.AppendFlags(append(dst, byte(opPutLimit)), of.User, remove)
	return binary.LittleEndian.AppendUint64(varint.AppendBytes(varint.AppendBytes(dst, of.Name), name), uint64(value))
}

// CheckQueueLimit returns a result with the code Full if the vhost's queue limit leaves no room for a new queue.
func (s *State) CheckQueueLimit(q *Queue) OpResult {
	if h := s.vhosts[q.Vhost]; h != nil && s.isLimited(q) {
		if most, limited := h.limits.Of(MaxQueues); limited && s.limitedQueues(h) >= most {
			return OpResult{Code: Full, Name: fmt.Sprintf("cannot declare queue '%s': queue limit in vhost '%s' (%d) is reached", q.Name, q.Vhost, most)}
		}
	}
	return OpResult{}
}

// Use counts the connections and channels of a vhost or a user, for cluster-wide limits.
type Use struct{ Connections, Channels int }
