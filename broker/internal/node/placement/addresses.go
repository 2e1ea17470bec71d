package placement

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// maxAnnounced is how many announced addresses are stored for each member, in Member.Announced, oldest first. This
// history lets another broker notice that its command line names an address that the member has left.
const maxAnnounced = 8

// WithAddress returns a copy of the member list in which the broker with the given raft id has a
// new backbone address. It returns nil if nothing changes, and ErrNoMember for an unknown id.
func WithAddress(m *memberlist.Members, id uint64, address string) (*memberlist.Members, error) {
	next := m.NextVersion()
	b := next.OwnerOf(id)
	switch {
	case b == nil:
		return nil, ErrNoMember
	case b.Backbone == address && slices.Contains(b.Announced, address):
		return nil, nil
	}
	// Move the address to the end of the history, or add it there.
	all := append(slices.DeleteFunc(slices.Clone(b.Announced), func(a string) bool { return a == address }), address)
	b.Backbone, b.Announced = address, all[max(len(all)-maxAnnounced, 0):]
	return next, nil
}

// IsFormerAddress reports whether address is one of b's former addresses.
func IsFormerAddress(b *memberlist.Member, address string) bool {
	return address != b.Backbone && slices.Contains(b.Announced, address)
}

// ErrNotAlone is returned if a broker that should be standalone already has a backbone.
var ErrNotAlone = errors.New("this broker is already in a cluster: others join it with mirrormq serve --join")

// WithBackbone returns a standalone broker's member list, with the backbone address filled in. The
// argument replicas is the number of replicas per queue once there are enough brokers, and groups is the
// number of queue groups. For both, 0 selects the default for a cluster.
func WithBackbone(m *memberlist.Members, address string, replicas, groups int) (*memberlist.Members, error) {
	have := len(m.Groups) - 1 // the queue groups, without the topology
	switch {
	case len(m.Brokers) != 1:
		return nil, ErrNotAlone
	case replicas < 0 || replicas > slots: // slots is the maximum number of brokers.
		return nil, fmt.Errorf("%d replicas: must be from 1 to %d", replicas, slots)
	}
	if err := checkGroups(have, groups); err != nil {
		return nil, err
	}
	next := *m
	next.Brokers = slices.Clone(m.Brokers)
	next.Brokers[0].Backbone = address
	next.Replicas = uint64(cmp.Or(replicas, max(int(m.Replicas), defaultReplicas)))
	if groups > 0 {
		next.GroupsBy = memberlist.ByOperator
	}
	// Add the missing groups. The callback calls every broker reachable, because this broker is the only one. If
	// WithGroups adds any group, it also raises the list's version.
	if more := WithGroups(&next, cmp.Or(groups, max(have, leastGroups)), func(uint64) bool { return true }); more != nil {
		return more, nil
	}
	return next.NextVersion(), nil
}
