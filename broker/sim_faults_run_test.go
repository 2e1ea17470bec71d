//go:build !race

package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/replicate"
)

func TestAShortRunPlaysTheFaultOfItsName(t *testing.T) {
	for name, count := range map[string]func(simCounts) int{
		"pauses": func(n simCounts) int { return n.pauses },
		"cuts":   func(n simCounts) int { return n.cuts },
	} {
		seed := uint64(1)
		for !strings.HasPrefix(drawPlan(seed).name, name+" of 3") {
			seed++
		}
		plan := drawPlan(seed)
		plan.least = 0
		if s, _ := simulate(t, seed, plan, 0); count(s.counts) == 0 {
			t.Errorf("seed %d, %s, has the counts %+v, want some %s", seed, plan.name, s.counts, name)
		}
	}
}

func TestARunThatCanPlayNoFaultIsRefused(t *testing.T) {
	alone := simPlan{
		name: "cuts", brokers: 1, founders: 1, replicas: 1, groups: 1, queues: 1, cut: 1, slow: time.Millisecond, work: simWork,
		checkpoint: 8 << 10, usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority},
	}
	inBubble(t, 1, alone, func(s *simulation) {
		s.processor.hold()
		defer s.processor.end()
		s.begin()
		if s.awaitFault(time.Second) {
			s.fatalf("a single broker has played a cut: %+v", s.counts)
		}
	})
}
