package placement

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// joinedBits are set in the raft id of a broker that joined an existing cluster. The ids of founders, and of
// replacements for brokers that lost their data, never have both bits set.
const joinedBits = 0b11 << 62

// JoinedID returns the raft id of a broker that joins with the given data directory.
func JoinedID(identity uint64) uint64 { return joinedBits | identity&identityMask }

// IsJoinedID reports whether a raft id has the form that JoinedID returns.
func IsJoinedID(id uint64) bool { return id&joinedBits == joinedBits }

// ErrNameTaken is returned when the name of a joining broker belongs to a member that has a
// different data directory.
var ErrNameTaken = errors.New("the cluster has a broker of that name, with other data")

// Join adds a joining broker and returns the new member list, or nil if that broker is already a member.
// identity is the id of the broker's data directory.
func Join(m *memberlist.Members, name, address string, identity uint64) (*memberlist.Members, error) {
	id := JoinedID(identity)
	taken := make(map[uint64]bool)
	for i := range m.Brokers {
		b := &m.Brokers[i]
		switch {
		case b.State == memberlist.Removed && slices.Contains(b.RaftIDs, id):
			return nil, fmt.Errorf("the data directory belongs to %s, which was removed from the cluster: empty the data directory", b.Name)
		case b.State == memberlist.Removed:
		case b.Name == name && b.RaftID() == id:
			return nil, nil
		case b.Name == name:
			return nil, ErrNameTaken
		default:
			taken[slot(b.Number)] = true
		}
	}
	next := m.NextVersion()
	number := next.Next // the lowest number that may still be given out
	// Broker numbers are never reused, but each maps to one of the backbone's 64 slots, which two current brokers
	// can't share. Skip the numbers whose slot is taken, or is reserved for a founder (see BackboneSlot).
	for taken[slot(number)] || slot(number) < uint64(len(m.Founders)) {
		number++
		if number == next.Next+slots { // All slots were tried.
			return nil, fmt.Errorf("the cluster has %d brokers, and can't have more", len(taken))
		}
	}
	next.Next = number + 1
	next.Brokers = append(next.Brokers, memberlist.Member{Number: number, Name: name, State: memberlist.Joining, RaftIDs: []uint64{id}, Backbone: address})
	all := &next.Groups[0] // The new broker gets a replica of the topology.
	all.Brokers = append(slices.Clone(all.Brokers), number)
	return next, nil
}

// BackboneSlot returns the number that identifies a broker in the backbone. That is normally the slot of its broker
// number. But a broker that has the name of one of the cluster's founders gets that founder's slot, even if it has
// joined later under a new number.
func BackboneSlot(m *memberlist.Members, b *memberlist.Member) uint8 {
	if i, founder := slices.BinarySearch(m.Founders, b.Name); founder {
		return uint8(i)
	}
	return uint8(slot(b.Number))
}
