package entry

import "time"

// Cut is a committed position in the log of each group. If it includes an entry, it also includes all entries of
// other groups that have led to that one.
type Cut struct {
	// At is a time on the active site's clock. The cut includes all that was committed before it.
	At time.Time `json:"at"`
	// Positions is indexed by group.
	Positions []Position `json:"positions"`
}

// Of returns a group's position. It is zero for a group that is newer than the cut, and if c is nil.
func (c *Cut) Of(g GroupID) Position {
	if c == nil || uint64(g) >= uint64(len(c.Positions)) {
		return Position{}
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
	// Earlier is the takeover that has begun the former cluster, if any.
	Earlier *Takeover `json:"earlier,omitempty"`
}

// Of returns the takeover that has ended a cluster: t, an earlier one, or nil. t may be nil.
func (t *Takeover) Of(cluster uint64) *Takeover {
	for t != nil && t.From != cluster {
		t = t.Earlier
	}
	return t
}
