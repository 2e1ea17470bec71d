//go:build !race

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

// When one link is cut, the clients of all brokers keep working, because leadership moves to a broker
// that still reaches all other brokers.
func TestOneCutLinkStopsNoClient(t *testing.T) {
	testsupport.Long(t)
	for seed := range uint64(2) {
		plan := simPlan{
			name: "a link is cut", brokers: 3 + 2*int(seed%2), queues: 3, groups: 3, replicas: 3 + 2*int(seed%2), founders: 5, slow: 2 * time.Millisecond,
			checkpoint: 8 << 10, usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority, replicate.QuorumAll},
		}
		t.Run(fmt.Sprintf("seed %d, %d brokers", seed, plan.brokers), func(t *testing.T) {
			inBubble(t, seed, plan, func(s *simulation) {
				s.processor.hold()
				defer s.processor.end()
				s.begin()
				s.playCut()
				s.heal()
				if s.counts.refused > 0 {
					s.fatalf("%d publishes were refused, want 0", s.counts.refused)
				}
			})
		})
	}
}

// playCut cuts a link for a while and then restores it. One end of the link is the leader of group 1.
func (s *simulation) playCut() {
	const (
		stands = 1500 * time.Millisecond // how long clients may stall
		lasts  = 4 * time.Second
	)
	s.playFor(3 * time.Second)
	a := s.leader(1)
	b := s.brokers[s.random.IntN(len(s.brokers))]
	for b == a {
		b = s.brokers[s.random.IntN(len(s.brokers))]
	}
	s.network.cutLink(a, b)
	for cut := s.now; s.now < cut+lasts; {
		s.playFor(stands)
		for _, c := range s.brokers {
			if p := c.process; s.now-min(p.confirmed, p.delivered) > stands || p.confirmed == 0 || p.delivered == 0 {
				s.fatalf("clients of %s stalled: last confirm at %v, last delivery at %v; the link between %s and %s was cut at %v",
					c.name, p.confirmed, p.delivered, a.name, b.name, cut)
			}
		}
		if s.now > cut+2*stands {
			for g := range s.groups() {
				if leader := s.leader(g); leader == a || leader == b {
					s.fatalf("%s leads group %d although the link between %s and %s is cut, want another leader", leader.name, g, a.name, b.name)
				}
			}
		}
	}
	s.network.heal()
	s.playFor(stands)
}
