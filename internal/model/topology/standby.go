package topology

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// StandbyLevel is the format level from which a cluster may have standbys.
const StandbyLevel = 6

// Cut is a committed position in the log of each group. If it includes an entry, it also includes all entries of
// other groups that have led to that one.
type Cut struct {
	// At is a time on the active site's clock. The cut includes all that was committed before it.
	At time.Time `json:"at"`
	// Positions is indexed by group.
	Positions []entry.Position `json:"positions"`
}

// Of returns a group's position. It is zero for a group that is newer than the cut, and if c is nil.
func (c *Cut) Of(g entry.GroupID) entry.Position {
	if c == nil || uint64(g) >= uint64(len(c.Positions)) {
		return entry.Position{}
	}
	return c.Positions[g]
}

// Takeover records that a standby was promoted, and has begun a new cluster.
type Takeover struct {
	Broker string    `json:"broker"`
	At     time.Time `json:"at"`
	// From is the id of the former cluster, and Cut is what the standby had of it.
	From uint64 `json:"from"`
	Cut  Cut    `json:"cut"`
}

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
