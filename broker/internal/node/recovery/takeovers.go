package recovery

import (
	"github.com/mirrormq/mirrormq/broker/internal/node/survivor"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Takeovers carries out the recoveries that have chosen this broker. It implements membership.Recoveries.
type Takeovers struct{ Config }

// IsDue reports whether this broker must take a group over now.
func (t Takeovers) IsDue(g entry.GroupID) bool {
	layout := t.Cluster.Layout
	placed, _ := layout.Placement(g)
	if placed.Recovery.Survivor != layout.ID() {
		return false
	}
	// The member list keeps the recovery for ever. If this broker has dropped its replica since, its promise has the new term.
	_, last, _ := t.Log.Bounds(g)
	if max(last.Term, t.Promises.Of(g).Term) >= placed.Recovery.Begins.Term {
		return false
	}
	// After a start, the layout may be ahead of the topology, from which the takeover gets the queues.
	applied := t.Metadata.Members()
	return applied != nil && applied.Recoveries >= placed.Recovery.Number
}

// TakeOver rewrites the replica. REQUIRES: IsDue, and the replica is not open.
func (t Takeovers) TakeOver(g entry.GroupID) error {
	members := t.Cluster.Layout.Members()
	decided := members.Groups[g].Recovery
	if decided.Survivor != t.Cluster.Layout.ID() { // A later recovery has overtaken this one.
		return nil
	}
	takeover := survivor.Takeover{
		Data: t.Data, Log: t.Log, Group: g, Voter: decided.Survivor, Begins: decided.Begins, Recoveries: decided.Number,
		IsIntact: func(other entry.GroupID) bool {
			return int(other) < len(members.Groups) && members.Groups[other].Recovery.Number < decided.Number
		},
	}
	t.Metadata.View(func(s *topology.State) { takeover.Queues, takeover.FormatLevel = s.Registry().All(), s.FormatLevel() })
	return takeover.Run()
}
