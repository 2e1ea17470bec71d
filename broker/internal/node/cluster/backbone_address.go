package cluster

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// maxAnnounced is how many announced addresses are stored for each member.
const maxAnnounced = 8

// WithAddress returns a copy of the member list in which the broker with the given raft id has a
// new backbone address. It returns nil if nothing changes, and ErrNoMember for an unknown id.
func WithAddress(m *topology.Members, id uint64, address string) (*topology.Members, error) {
	next := m.NextVersion()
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

// IsFounder reports whether the member list in a data directory includes a founder with the given
// name. A founder is a broker that the cluster was created with.
func IsFounder(data Directory, name string) bool {
	m, _ := readMembers(data) // The error can be ignored here, because the function Peers reports it.
	return m != nil && slices.Contains(m.Founders, name)
}

// hasLeft reports whether address is one of b's former addresses.
func hasLeft(b *topology.Member, address string) bool {
	return address != b.Backbone && slices.Contains(b.Announced, address)
}

// addressOf returns the backbone address of broker b. An address that the operator gave overrides
// the address that b announced. The operator's address is ignored in two cases: if b has moved away
// from it, or if it belongs to a removed founder that had the same name as b.
//
// The first case does not apply if the local broker has itself returned to a former address. The
// other brokers may then have returned to their former addresses too. They can't announce their
// return while the brokers can't reach each other.
func (c *Cluster) addressOf(b *topology.Member) string {
	atStart := c.settings.Load().Peers[b.Name]
	if b.Name == c.Layout.self {
		return cmp.Or(atStart, b.Backbone)
	}
	given, founders := c.Given[b.Name], c.Layout.Members().Founders
	if (hasLeft(b, given) && !c.atFormerAddress) || (slices.Contains(founders, b.Name) && int(b.Number) > len(founders)) {
		return b.Backbone
	}
	if len(b.Announced) == 0 { // A 0.2.0 leader sets b.Backbone from its own flags; that address may not work from this broker.
		return cmp.Or(given, atStart, b.Backbone)
	}
	return cmp.Or(given, b.Backbone)
}

// Address returns the address of a broker's backbone, or "" if the cluster has no such broker.
func (c *Cluster) Address(name string) string {
	if _, b := c.member(name); b != nil {
		return c.addressOf(b)
	}
	return ""
}
