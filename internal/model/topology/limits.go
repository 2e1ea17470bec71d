package topology

import (
	"cmp"
	"encoding/binary"
	"maps"

	"github.com/mirrormq/mirrormq/internal/base"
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

// LimitTable owns the limits of all vhosts and users.
type LimitTable struct{ limits map[LimitOf]Limits }

// Limits returns the limits of all vhosts and users.
func (s *State) Limits() *LimitTable { return &s.limits }

// Of returns the limits of a vhost or a user.
func (t *LimitTable) Of(of LimitOf) Limits { return t.limits[of] }

// Limited returns the vhosts and users that have limits: first the vhosts, then the users, each
// sorted by name.
func (t *LimitTable) Limited() (list []LimitOf) {
	for of, limits := range t.limits {
		if len(limits) > 0 {
			list = append(list, of)
		}
	}
	base.Sort(list, func(a, b LimitOf) int { return cmp.Or(boolInt(a.User)-boolInt(b.User), cmp.Compare(a.Name, b.Name)) })
	return list
}

// change sets or removes one limit. It makes a new map, because readers may still hold the old one.
func (t *LimitTable) change(o putLimit) {
	next := Limits{}
	maps.Copy(next, t.limits[o.of])
	next[o.name] = o.value
	if o.remove {
		delete(next, o.name)
	}
	base.Put(&t.limits, o.of, next)
}

// forget removes the limits of a deleted vhost or user.
func (t *LimitTable) forget(of LimitOf) { delete(t.limits, of) }

type putLimit struct {
	of     LimitOf
	name   string
	value  int64
	remove bool
}

func (o putLimit) apply(s *State, fx *Effects) OpResult {
	switch {
	case o.of.User && s.users.Named(o.of.Name) == nil:
		return OpResult{Code: NoUser, Name: o.of.Name}
	case !o.of.User && s.vhosts[o.of.Name] == nil:
		return OpResult{Code: NoVhost, Name: o.of.Name}
	case !o.of.KnowsLimit(o.name):
		return OpResult{Code: Invalid, Name: o.name}
	}
	s.limits.change(o)
	fx.LimitsChanged = true
	return OpResult{}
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

// Use counts the connections and channels of a vhost or a user, for cluster-wide limits.
type Use struct{ Connections, Channels int }
