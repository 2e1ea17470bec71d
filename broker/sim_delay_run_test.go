//go:build !race

package broker

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestSimulatedDelayedMessagesSurviveFaults(t *testing.T) {
	testsupport.Long(t)
	seeds := uint64(max(*simSeeds/20, 1))
	for seed := *simFirst; seed < *simFirst+seeds; seed++ {
		plan := drawPlan(seed)
		// Leaders die and brokers restart from checkpoints. The model knows no other way than an ack for
		// a delayed message to leave its queue.
		plan.crash, plan.stop, plan.purges, plan.ttl, plan.length, plan.policies, plan.rehomes, plan.groups = 3, 6, 0, 0, 0, 0, 0, 1
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			inBubble(t, seed, plan, func(s *simulation) {
				for _, b := range s.brokers {
					b.upgraded = true
				}
				c := &simDelayer{s: s}
				s.after(0, c.publish)
				s.run(*simSteps / 2)
				c.finish()
				t.Logf("%d delayed messages were confirmed: %+v", len(c.confirmed), s.counts)
				if len(c.confirmed) == 0 && *simSeeds <= 10 {
					t.Error("no delayed message was confirmed, want some")
				}
			})
		})
	}
}
