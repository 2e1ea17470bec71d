package memberlist

import "github.com/mirrormq/mirrormq/internal/model/entry"

// Serves reports whether the broker belongs to the active site.
func (b *Member) Serves() bool { return b.State != Removed && b.State != Standby }

// IsSwitching reports whether the active site and the standby site are swapping their roles as planned.
func (m *Members) IsSwitching() bool {
	return m.find(func(b *Member) bool { return b.Switches && b.State != Removed }) != nil
}

// Inherited returns the index up to which a group's log comes from the former active site, after a standby has
// taken over. That site may already have delivered the messages up to this index. The result is 0 if there was no
// takeover. m may be nil.
func (m *Members) Inherited(g entry.GroupID) uint64 {
	if m == nil || m.Takeover == nil {
		return 0
	}
	if groups := m.Takeover.Groups; uint64(g) < uint64(len(groups)) {
		return groups[g].Inherited
	}
	return m.Takeover.Cut.Of(g).Index
}
