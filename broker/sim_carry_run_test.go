//go:build !race

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestSimulatedRelocationsCarryDelayedMessages(t *testing.T) {
	testsupport.Long(t)
	plan := simPlan{
		name: "delays, rehomes", brokers: 3, replicas: 3, founders: 3, queues: 3, groups: 2, rehomes: 20,
		slow: 20 * time.Millisecond, checkpoint: 8 << 10, keep: 1, work: simWork, least: 10 * time.Second, priorities: 2,
		usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority},
	}
	for seed := *simFirst; seed < *simFirst+uint64(max(*simSeeds/25, 1)); seed++ {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			inBubble(t, seed, plan, func(s *simulation) {
				c := &simDelayer{s: s}
				s.after(0, c.publish)
				s.after(2*time.Second, s.crashInRelocation)
				s.run(0)
				c.finish()
				t.Logf("%d delayed messages were confirmed: %+v", len(c.confirmed), s.counts)
				if n := s.counts; *simSeeds <= 10 && (n.carriedDelayed == 0 || n.crashes == 0) {
					t.Error("no delayed message was carried, or no broker crashed; want both")
				}
			})
		})
	}
}
