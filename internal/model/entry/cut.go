package entry

import "time"

// Cut is a committed position in the log of each group. It says which removals count if a standby is promoted.
type Cut struct {
	// At is a time on the active site's clock. The cut includes all that was committed before it.
	At time.Time `json:"at"`
	// Positions is indexed by group.
	Positions []Position `json:"positions"`
	// Needs holds later committed positions, which include every entry that has led to an entry of the cut. If it is
	// empty, Positions includes those entries itself.
	Needs []Position `json:"needs,omitempty"`
}

// Of returns a group's position. It is zero for a group that is newer than the cut, and if c is nil.
func (c *Cut) Of(g GroupID) Position {
	if c == nil || uint64(g) >= uint64(len(c.Positions)) {
		return Position{}
	}
	return c.Positions[g]
}

// NeedOf returns the position up to which a standby must have a group's log before it may use the cut. c may be nil.
func (c *Cut) NeedOf(g GroupID) Position {
	if c == nil || uint64(g) >= uint64(len(c.Needs)) {
		return c.Of(g)
	}
	return c.Needs[g]
}

// Takeover records that a standby was promoted, and has begun a new cluster.
type Takeover struct {
	Broker string    `json:"broker"`
	At     time.Time `json:"at"`
	// From is the id of the former cluster, and Cut is the standby's last cut of it.
	From uint64 `json:"from"`
	Cut  Cut    `json:"cut"`
	// FromName is the former cluster's name. Release 0.6.0 omits it.
	FromName string `json:"from_name,omitempty"`
	// Groups is indexed by group. Release 0.6.0 keeps nothing after the cut, and omits it.
	Groups []TakenGroup `json:"groups,omitempty"`
	// Earlier is the takeover that has begun the former cluster, if any.
	Earlier *Takeover `json:"earlier,omitempty"`
}

// TakenGroup says how much of a group's log a promoted standby had.
type TakenGroup struct {
	// End is the last entry, which need not be committed. The standby had all messages that the group has confirmed
	// before CompleteUpTo.
	End          Position  `json:"end"`
	CompleteUpTo time.Time `json:"complete_up_to"`
	// Inherited is the index after which the new cluster's own entries begin.
	Inherited uint64 `json:"inherited,omitempty"`
}

// Of returns the takeover that has ended a cluster: t, an earlier one, or nil. t may be nil.
func (t *Takeover) Of(cluster uint64) *Takeover {
	for t != nil && t.From != cluster {
		t = t.Earlier
	}
	return t
}
