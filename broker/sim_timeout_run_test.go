//go:build !race

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/replicate"
)

// simSeedsPerTimeoutRun scales -sim.seeds down. A run takes about a second.
const simSeedsPerTimeoutRun = 125

func TestSimulatedConsumersTimeOutNeitherEarlyNorLate(t *testing.T) {
	for _, seed := range scaledSeeds(simSeedsPerTimeoutRun) {
		plan := simPlan{
			name: "consumer timeout", brokers: 3, replicas: 3, founders: 3, queues: 2, groups: 1 + int(seed%2), crash: 3, stop: 6, transfer: 6,
			slow: 2 * time.Millisecond, checkpoint: 8 << 10, keep: 1, work: simWork, returns: 30, gets: 4, single: seed%4 == 0,
			usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority},
			consumerTimeout: []time.Duration{300 * time.Millisecond, 700 * time.Millisecond, 1500 * time.Millisecond}[(seed+2)%3],
		}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inBubble(t, seed, plan, func(s *simulation) {
				s.processor.hold()
				defer s.processor.end()
				s.begin()
				s.after(time.Second, s.trouble)
				s.until(10*time.Minute, "messages have timed out during faults", func() string {
					if n := s.model.timeouts; n.back < 20 || n.acrossLeader < 3 || n.afterRestart == 0 || s.counts.crashes < 2 || s.counts.checkpoints == 0 {
						return fmt.Sprintf("%+v, with the counts %+v", n, s.counts)
					}
					return ""
				})
				s.heal()
				s.printf("messages that came back after a timeout: %+v", s.model.timeouts)
				s.report(s.history.Sum64())
			})
		})
	}
}
