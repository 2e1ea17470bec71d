//go:build !race

package broker

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/replicate"
)

// Mirrors that lose their connections to the leader elect another one within milliseconds. The old leader
// notices nothing, and its clients keep asking.
func TestNoLeaseOutlastsAnElectionWithoutTimeout(t *testing.T) {
	plan := simPlan{
		name: "the mirrors lose the leader", brokers: 3, queues: 3, groups: 1, replicas: 3, founders: 3, slow: 60 * time.Microsecond,
		checkpoint: 8 << 10, usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority},
		readLease: 40 * time.Millisecond, // With the simulated disks, an election takes longer than the real lease.
	}
	for _, seed := range scaledSeeds(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inBubble(t, seed, plan, func(s *simulation) {
				s.processor.hold()
				defer s.processor.end()
				for _, b := range s.brokers {
					b.upgraded = true
				}
				s.begin()
				s.playFor(2 * time.Second)
				s.playLostLeader()
				s.heal()
			})
		})
	}
}

// playLostLeader lets one mirror lose the leader and begin an election. The other mirror keeps
// renewing the leader's lease, until it loses the leader too.
func (s *simulation) playLostLeader() {
	old := s.leader(1).process
	term := s.model.groups[1].newest
	ch := old.makeChannel()
	s.clients = append(s.clients, ch)
	ch.ask(s.queues[2], math.MaxInt)
	old.rouse()
	s.lull = s.now + time.Second
	s.playFor(200 * time.Millisecond)
	for _, b := range s.brokers {
		if b == old.of {
			continue
		}
		s.playFor(20 * time.Millisecond)
		s.network.cutLink(old.of, b)
		b.process.handle(func() { b.process.backbone.down(old.of.name, "the route is lost") })
	}
	s.playFor(150 * time.Millisecond)
	if newest := s.model.groups[1].newest; newest == term || s.counts.leased == 0 {
		s.fatalf("term %d follows term %d, and %d questions met a lease; want a later term and some questions", newest, term, s.counts.leased)
	}
}
