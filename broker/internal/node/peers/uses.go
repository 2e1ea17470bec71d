package peers

import (
	"hash/fnv"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Limits of vhosts and users apply across the cluster. Each broker announces its status to the others, and includes its
// local usage for every vhost and user that has a limit.

// numberOf returns the hash that identifies a vhost or user in announcements.
func numberOf(of topology.LimitOf) uint64 {
	h := fnv.New64a()
	kind := byte('v')
	if of.User {
		kind = 'u'
	}
	_, _ = h.Write(append([]byte{kind}, of.Name...)) // Never fails.
	return h.Sum64()
}

// usesHere returns three numbers for each vhost and user: its hash, and its counts of connections
// and channels on this broker.
func (s *Statuses) usesHere() (numbers []uint64) {
	for of, use := range s.broker.Use() {
		if use != (topology.Use{}) {
			numbers = append(numbers, numberOf(of), uint64(use.Connections), uint64(use.Channels))
		}
	}
	return numbers
}

// setUses records another broker's usage. The numbers come in threes, as usesHere returns them.
func (s *Statuses) setUses(name string, numbers []uint64) {
	uses := make(map[uint64]topology.Use)
	for ; len(numbers) >= 3; numbers = numbers[3:] {
		uses[numbers[0]] = topology.Use{Connections: int(numbers[1]), Channels: int(numbers[2])}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.uses[name] = uses
}

// UseElsewhere returns the total usage of a vhost or user on the other reachable brokers, according
// to their last announcements.
func (s *Statuses) UseElsewhere(of topology.LimitOf) (sum topology.Use) {
	number, others := numberOf(of), s.peers.LivingOthers()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range others {
		use := s.mu.uses[name][number]
		sum.Connections += use.Connections
		sum.Channels += use.Channels
	}
	return sum
}

// AnnounceSoon sends this broker's status to the others within announceDelay.
func (s *Statuses) AnnounceSoon() {
	if s.lanes.Alone() || !s.soon.CompareAndSwap(false, true) { // s.soon is true while an announcement is scheduled.
		return
	}
	s.Spawn(func() {
		_ = base.Sleep(s.Context, announceDelay)
		s.soon.Store(false)
		s.AnnounceToAll()
	})
}
