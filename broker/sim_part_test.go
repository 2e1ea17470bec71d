//go:build !race

package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/replicate"
)

// Only the majority side of a partition can change the members. The partitioned broker is removed, and
// learns of its removal when it reconnects. Changes that it requested while partitioned never take effect.
func TestABrokerIsRemovedWhileItIsPartitioned(t *testing.T) {
	plan := simPlan{
		name: "a partitioned broker is removed", brokers: 5, founders: 5, replicas: 3, queues: 3, groups: 3, leaves: 1, slow: 2 * time.Millisecond,
		checkpoint: 8 << 10, usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority},
	}
	for _, seed := range []uint64{1, 2, 0}[:min(3, 1+*simSeeds/100)] { // The shortest run comes first. Only `make sim` runs all three.
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inBubble(t, seed, plan, func(s *simulation) {
				s.processor.hold()
				defer s.processor.end()
				s.begin()
				s.playPart()
				s.heal()
				if s.counts.removed != 1 {
					s.fatalf("%d brokers were removed, want 1", s.counts.removed)
				}
			})
		})
	}
}

// playPart cuts a broker off, and asks each side to remove a broker of the other side.
func (s *simulation) playPart() {
	s.playFor(4 * time.Second)
	n := s.random.IntN(len(s.brokers))
	alone, other := s.brokers[n], s.brokers[(n+1)%len(s.brokers)]
	for _, b := range s.brokers {
		if b != alone {
			s.network.cutLink(alone, b)
		}
	}
	s.playFor(2 * time.Second)
	for _, part := range [][2]*simBroker{{other, alone}, {alone, other}} {
		part[0].process.changeMembers(func(m *memberlist.Members) (*memberlist.Members, error) {
			return placement.Drain(m, part[1].name, true)
		})
	}
	s.until(15*time.Second, "the majority removes a broker", func() string {
		if !slices.ContainsFunc(other.process.broker.metadata.Members().Brokers, func(b memberlist.Member) bool { return b.State == memberlist.Removed }) {
			return "no broker is removed"
		}
		return ""
	})
	s.playFor(time.Second)
	if known := alone.process.broker.metadata.Members(); countActive(known) != 5 {
		s.fatalf("broker %s is partitioned and has the member list %+v, want an unchanged list", alone.name, known)
	}
	known := other.process.broker.metadata.Members()
	for i := range known.Brokers {
		if b := &known.Brokers[i]; (b.State == memberlist.Removed) != (b.Name == alone.name) {
			s.fatalf("broker %s is partitioned, and the others have the member list %+v, want only that broker removed", alone.name, known)
		}
	}
}
