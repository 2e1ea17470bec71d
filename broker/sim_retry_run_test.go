//go:build !race

package broker

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestSimulatedRetriesAreNeverEarly(t *testing.T) {
	testsupport.Long(t)
	for seed := range uint64(2) {
		plan := drawPlan(*simFirst + seed)
		plan.name, plan.retries, plan.returns, plan.crash = plan.name+", retries", true, 3, 3
		s, _ := simulate(t, *simFirst+seed, plan, *simSteps/2)
		t.Logf("%s: %d deliveries after a pause, %d crashes, %d checkpoints", plan.name, s.model.retries.checked, s.counts.crashes, s.counts.checkpoints)
		if s.model.retries.checked == 0 {
			t.Errorf("%s: no message was delivered after a pause, want some", plan.name)
		}
	}
}

func TestSimulatedMovesKeepPauses(t *testing.T) {
	testsupport.Long(t)
	plan := simPlan{
		name: "retries, rehomes", brokers: 3, replicas: 3, founders: 3, queues: 3, groups: 2, rehomes: 20, retries: true, returns: 3,
		slow: 2 * time.Millisecond, checkpoint: 8 << 10, keep: 1, work: simWork, least: 6 * time.Second,
		usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority},
	}
	isReached := false // A run has few messages, so any change of timing can make it miss the case.
	for seed := *simFirst; seed < *simFirst+8 && !isReached; seed++ {
		inBubble(t, seed, plan, func(s *simulation) {
			s.keepMoving(300 * time.Millisecond)
			s.run(0)
			t.Logf("%d messages were relocated during their first pause: %+v", s.model.retries.moved, s.counts)
			isReached = s.model.retries.moved > 0
		})
	}
	if !isReached {
		t.Error("no message was relocated during its pause, want some")
	}
}
