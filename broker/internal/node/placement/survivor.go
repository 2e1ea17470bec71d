package placement

import (
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// ErrLost stops a broker if its cluster lost the majority and was then recovered from the data of
// another broker.
var ErrLost = errors.New("this broker's cluster has lost most of its brokers, and was recovered from another broker: the recovery did not use or change this broker's data")

// ErrAbandoned stops a broker that returns with data which the recovery of a group has given up. It wraps ErrLost.
var ErrAbandoned error = abandonedError{}

type abandonedError struct{}

func (abandonedError) Unwrap() error { return ErrLost }

func (abandonedError) Error() string {
	return "a group of this broker has lost its majority, and was recovered without it: the recovery did not use or change this broker's data"
}

// IsAbandonedBy reports whether a member list of this broker's cluster gives up its data. The list may be nil.
func (m *Layout) IsAbandonedBy(members *memberlist.Members) bool {
	b := members.Named(m.self)
	return b != nil && b.Abandoned == m.id && members.Cluster == m.Members().Cluster
}

// FoundsAlone reports whether this broker is the only first voter of a queue group.
func (m *Layout) FoundsAlone(g entry.GroupID) bool {
	voters := m.InitialVoters(g)
	return g != entry.Topology && len(voters) == 1 && m.Name(voters[0]) == m.self
}

// Emptiest returns the number of the broker that should get a new group's first replica.
func Emptiest(m *memberlist.Members, up func(number uint64) bool) (number uint64, found bool) {
	if s := bestReachable(sharesOf(m), up, byReplicas); s != nil {
		return s.number, true
	}
	return 0, false
}

// Refill adds reachable brokers to those of a group, until it has all its replicas or no broker is left.
func Refill(m *memberlist.Members, brokers []uint64, up func(number uint64) bool) []uint64 {
	active := sharesOf(m)
	for len(brokers) < int(m.Replicas) {
		taker := bestReachable(sharesExcept(active, brokers), up, byZoneThenReplicas(m, brokers))
		if taker == nil {
			break
		}
		brokers = append(brokers, taker.number)
	}
	return brokers
}

// Survivor returns the member list of a new cluster that is founded on this broker's data. All other brokers are
// marked as lost. Each group begins anew with this broker as its only voter. The argument is this broker's backbone
// address; "" keeps the previous one.
func (m *Layout) Survivor(address string) (*memberlist.Members, error) {
	known := m.Members()
	next := known.NextVersion()
	next.Cluster, next.Founders = base.RandomID(), []string{m.self}
	next.Recoveries++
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
			b.Abandoned = 0 // The log may hold the recovery that has given this data up.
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
