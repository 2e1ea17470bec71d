package placement

import (
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// ErrLost stops a broker if its cluster lost the majority and was then recovered from the data of
// another broker.
var ErrLost = errors.New("this broker's cluster has lost most of its brokers, and was recovered from another broker: the recovery did not use or change this broker's data")

// Survivor returns the member list of a new cluster that is founded on this broker's data. All other brokers are
// marked as lost. Each group begins anew with this broker as its only voter. The argument is this broker's backbone
// address; "" keeps the previous one.
func (m *Layout) Survivor(address string) (*memberlist.Members, error) {
	known := m.Members()
	next := known.NextVersion()
	next.Cluster, next.Founders = base.RandomID(), []string{m.self}
	own := uint64(0)
	for i := range next.Brokers {
		b := &next.Brokers[i]
		b.Switches = false // A planned switch of sites is abandoned.
		switch {
		case b.State == memberlist.Removed:
		case b.Name != m.self:
			b.State, b.Leaves, b.Lost = memberlist.Removed, false, true
		default:
			own, b.State, b.Leaves = b.Number, memberlist.Active, false
			if address != "" {
				b.Backbone = address
			}
			if b.Backbone == "" {
				return nil, errors.New("the data contain no address at which other brokers can reach this broker: give one with --backbone HOST:PORT")
			}
			if !slices.Contains(b.RaftIDs, m.id) { // The list may lack the new id of a broker that was replaced.
				b.RaftIDs = append(slices.Clone(b.RaftIDs), m.id)
			}
		}
	}
	for g := range next.Groups {
		next.Groups[g] = memberlist.Placement{Brokers: []uint64{own}, Founders: []uint64{m.id}}
	}
	return next, nil
}
