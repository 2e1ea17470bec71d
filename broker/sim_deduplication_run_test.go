//go:build !race

package broker

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestSimulatedClustersEnqueueEachKeyOnce(t *testing.T) {
	testsupport.Long(t)
	seed := cmp.Or(*simSeed, 1)
	plan := simPlan{
		name: "deduplication", brokers: 3, replicas: 3, founders: 3, queues: 3, groups: 2, crash: 3, transfer: 4, rehomes: 2,
		slow: 2 * time.Millisecond, checkpoint: 8 << 10, keep: 1, work: simWork,
		usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority},
	}
	inBubble(t, seed, plan, func(s *simulation) {
		c := &simRepeater{s: s}
		s.after(0, c.act)
		s.processor.hold()
		defer s.processor.end()
		s.begin()
		s.until(time.Minute, "the queues deduplicate", func() string { return map[bool]string{false: "the policy has not arrived"}[c.configured] })
		s.after(0, s.trouble)
		s.until(10*time.Minute, "there were enough faults", func() string {
			if n := s.counts; n.crashes < 3 || n.rehomed < 2 || n.checkpoints == 0 || c.confirmed <= c.keys {
				return fmt.Sprintf("%d publishes of %d keys were confirmed, with the counts %+v", c.confirmed, c.keys, n)
			}
			return ""
		})
		s.playFor(time.Second)
		s.heal()
		s.report(s.history.Sum64())
	})
}
