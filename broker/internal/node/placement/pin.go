package placement

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// ErrNoGroup is returned for a queue group that does not exist.
var ErrNoGroup = errors.New("the cluster has no queue group of that number")

// Pin pins a queue group to the named brokers, with the first as preferred leader. It returns the new
// member list, or nil if nothing changes. A pinned group is not moved to even out the brokers'
// shares. It still moves if one of its brokers drains or the number of replicas changes. An empty list
// of names unpins the group. If the group is being rebalanced, the named brokers become its new
// destination. The callback reports whether a broker is reachable.
func Pin(m *memberlist.Members, g entry.GroupID, names []string, up func(number uint64) bool) (*memberlist.Members, error) {
	if g == entry.Topology || int(g) >= len(m.Groups) {
		return nil, ErrNoGroup
	}
	next := m.NextVersion()
	p := &next.Groups[g]
	if len(names) == 0 {
		if !p.Fixed { // Fixed marks a pinned group.
			return nil, nil
		}
		p.Fixed = false
		return next, nil
	}
	to, err := placeable(m, names, up)
	if err != nil {
		return nil, err
	}
	sameBrokers := slices.Equal(slices.Sorted(slices.Values(to)), slices.Sorted(slices.Values(p.Brokers)))
	switch {
	case p.Fixed && slices.Equal(to, p.Brokers):
		return nil, nil
	case !sameBrokers && len(p.Before) == 0:
		p.Before = p.Brokers // This starts a rebalancing. A new order of the same brokers needs none.
	}
	p.Brokers, p.Fixed = to, true
	return next, nil
}

// placeable returns the named brokers' numbers, or an error if they can't hold a queue group.
func placeable(m *memberlist.Members, names []string, up func(uint64) bool) (numbers []uint64, err error) {
	// A group can't have more replicas than there are active brokers. sharesOf has one element for each of those.
	if replicas := min(int(m.Replicas), len(sharesOf(m))); len(names) != replicas {
		return nil, fmt.Errorf("%d brokers are named, and each queue group is on %d", len(names), replicas)
	}
	for _, name := range names {
		b := m.Named(name)
		switch {
		case b == nil:
			return nil, fmt.Errorf("there is no broker %q", name)
		case b.State != memberlist.Active:
			return nil, fmt.Errorf("%s is %s", name, b.State)
		case !up(b.Number):
			return nil, fmt.Errorf("%s can't be reached", name)
		case slices.Contains(numbers, b.Number):
			return nil, fmt.Errorf("%s is named twice", name)
		}
		numbers = append(numbers, b.Number)
	}
	return numbers, nil
}
