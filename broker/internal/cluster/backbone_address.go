package cluster

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/topology"
)

// maxAnnounced is how many of a broker's addresses the members keep.
const maxAnnounced = 8

// WithAddress returns the members in which the broker with a raft id has announced its backbone address, nil if it
// has done so already. It returns ErrNoMember if the members lack the id.
//
// REQUIRES: format level 2. A leader of release 0.2.0 would put the address from its own start back.
func WithAddress(m *topology.Members, id uint64, address string) (*topology.Members, error) {
	next := m.Changed()
	b := next.OwnerOf(id)
	switch {
	case b == nil:
		return nil, ErrNoMember
	case b.Backbone == address && slices.Contains(b.Announced, address):
		return nil, nil
	}
	all := append(slices.DeleteFunc(slices.Clone(b.Announced), func(a string) bool { return a == address }), address)
	b.Backbone, b.Announced = address, all[max(len(all)-maxAnnounced, 0):]
	return next, nil
}

// IsFounder reports whether the members in a data directory have a founder of that name.
func IsFounder(data, name string) bool {
	m, _ := readMembers(data) // Peers reports the error.
	return m != nil && slices.Contains(m.Founders, name)
}

// hasLeft reports whether a broker has moved away from an address.
func hasLeft(b *topology.Member, address string) bool {
	return address != b.Backbone && slices.Contains(b.Announced, address)
}

// addressOf returns the address of a broker's backbone: the one that it announced, unless the operator has given another.
// A given address is outdated if the broker has left it, or if it belongs to a removed founder of the same name.
//
// A broker that has moved back believes its operator: the others may have moved back too, and can't tell it so.
func (c *Cluster) addressOf(b *topology.Member) string {
	atStart := c.link.Load().Peers[b.Name]
	if b.Name == c.Layout.self {
		return cmp.Or(atStart, b.Backbone)
	}
	given, founders := c.Given[b.Name], c.Layout.Members().Founders
	if hasLeft(b, given) && !c.movedBack || slices.Contains(founders, b.Name) && int(b.Number) > len(founders) {
		return b.Backbone
	}
	if len(b.Announced) == 0 { // Each leader of release 0.2.0 writes its own flags there, which may work only for it.
		return cmp.Or(given, atStart, b.Backbone)
	}
	return cmp.Or(given, b.Backbone)
}

// Address returns the address of a broker's backbone, "" if the cluster has no such broker.
func (c *Cluster) Address(name string) string {
	if _, b := c.member(name); b != nil {
		return c.addressOf(b)
	}
	return ""
}
