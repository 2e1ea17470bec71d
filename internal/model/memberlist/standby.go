package memberlist

import "github.com/mirrormq/mirrormq/internal/model/entry"

// Serves reports whether the broker belongs to the active site.
func (b *Member) Serves() bool { return b.State != Removed && b.State != Standby }

// IsSwitching reports whether a planned switch of sites is under way.
func (m *Members) IsSwitching() bool {
	return m.find(func(b *Member) bool { return b.Switches && b.State != Removed }) != nil
}

// Inherited returns the last index of a group's log that a lost site has written, or 0. m may be nil.
func (m *Members) Inherited(g entry.GroupID) uint64 {
	if m == nil || m.Takeover == nil {
		return 0
	}
	return m.Takeover.Cut.Of(g).Index
}
