package placement

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// ErrNoMember is returned for a broker that is not in the cluster.
var ErrNoMember = errors.New("the cluster has no broker of that name")

// ErrRemoved stops a broker that was removed from its cluster. It is also returned when opening
// that broker's data directory.
var ErrRemoved = errors.New("this broker was removed from its cluster: to join again, it needs an empty data directory")

// HasRemovedMember reports whether the topology's raft group still contains a removed broker. As
// long as that is true, no other broker is removed, because every vote may be needed.
func HasRemovedMember(m *topology.Members, raft replicate.Members) bool {
	return slices.ContainsFunc(slices.Concat(raft.Voters, raft.Learners), func(id uint64) bool {
		b := m.OwnerOf(id)
		return b != nil && b.State == topology.Removed
	})
}

// WasRemoved reports whether the most recent broker with this name was removed.
func WasRemoved(m *topology.Members, name string) bool {
	return m.Named(name) == nil && slices.ContainsFunc(m.Brokers, func(b topology.Member) bool { return b.Name == name })
}

// Drain returns the member list with the named broker marked as draining, or nil if nothing changes.
// If leaves is set, the broker is removed once it is drained.
func Drain(m *topology.Members, name string, leaves bool) (*topology.Members, error) {
	return withMember(m, name, func(b *topology.Member) error {
		if b.State == topology.Standby && !leaves {
			return fmt.Errorf("%s is a standby, which may be stopped at any time", name)
		}
		if b.State == topology.Standby {
			b.State = topology.Removed
			return nil
		}
		if !slices.ContainsFunc(m.Brokers, func(o topology.Member) bool { return o.State == topology.Active && o.Name != name }) {
			return fmt.Errorf("%s is the only broker that is active: no other broker can take over", name)
		}
		if b.State == topology.Joining && !leaves {
			return fmt.Errorf("%s has not joined yet: there is nothing to drain", name)
		}
		b.State, b.Leaves = topology.Draining, b.Leaves || leaves
		return nil
	})
}

// Undrain returns the member list with the named broker active again, or nil if that broker is not
// draining.
func Undrain(m *topology.Members, name string) (*topology.Members, error) {
	return withMember(m, name, func(b *topology.Member) error {
		if b.State == topology.Standby {
			return fmt.Errorf("%s is a standby, and gets a share only by mirrormq standby switch", name)
		}
		if b.State == topology.Draining {
			b.State, b.Leaves = topology.Active, false
		}
		return nil
	})
}

func withMember(m *topology.Members, name string, change func(*topology.Member) error) (*topology.Members, error) {
	next := m.NextVersion()
	b := next.Named(name)
	if b == nil {
		return nil, ErrNoMember
	}
	state, leaves := b.State, b.Leaves
	if err := change(b); err != nil {
		return nil, err
	}
	if b.State == state && b.Leaves == leaves {
		return nil, nil
	}
	return next, nil
}
