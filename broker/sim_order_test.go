//go:build !race

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestSimulatedClustersKeepTheOrderOfEachKey(t *testing.T) {
	testsupport.Long(t)
	const likely = 10 // By default the first seed is 11, which has crashes, checkpoints and relocations.
	first, seeds := *simFirst+likely, max(*simSeeds/25, 1)
	if *simSeed != 0 {
		first, seeds = *simSeed, 1
	}
	for seed := first; seed < first+uint64(seeds); seed++ {
		plan := drawPlan(seed)
		plan.orderByKey()
		plan.queues, plan.groups, plan.rehomes, plan.least = 2, 2, 3, 5*time.Second
		plan.crash, plan.returns, plan.reopen, plan.work = 4, 10, 20, 5*simWork
		t.Run(fmt.Sprintf("seed %d, %s", seed, plan.name), func(t *testing.T) {
			s, hash := simulate(t, seed, plan, *simSteps/3)
			s.report(hash)
		})
	}
}
