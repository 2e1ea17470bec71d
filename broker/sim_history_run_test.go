//go:build !race

package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// simSeedsPerHistoryRun scales -sim.seeds down. A run takes about a second.
const simSeedsPerHistoryRun = 125

func TestSimulatedLateQueuesGetTheRecentHistory(t *testing.T) {
	testsupport.Long(t)
	for _, seed := range scaledSeeds(simSeedsPerHistoryRun) {
		brokers := 3 + 2*int(seed%4/3) // With five brokers, some must fetch the history from others.
		plan := simPlan{
			name: "recent history", brokers: brokers, founders: brokers, replicas: 3, groups: 1 + int(seed%2), crash: 3, stop: 6, transfer: 6,
			slow: 2 * time.Millisecond, checkpoint: 8 << 10, keep: 1, size: 1 << 10, usual: "majority",
		}
		if seed%12 == 3 {
			plan.size = 48 << 10 // A history of 20 messages is then copied in several batches.
			plan.checkpoint = 512 << 10
		}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inBubble(t, seed, plan, func(s *simulation) {
				s.processor.hold()
				defer s.processor.end()
				c := newSimRecentHistory(s, []int{20, 5, 1}[seed%3])
				c.begin()
				s.until(10*time.Minute, "there were enough binds and faults", func() string {
					if n := s.counts; c.answered < 30 || c.exact < 5 || n.crashes < 4 || n.checkpoints == 0 {
						return fmt.Sprintf("%d binds succeeded, %d of them without publishes, with the counts %+v", c.answered, c.exact, n)
					}
					return ""
				})
				s.heal()
				c.bindAfterPowerFailure()
				c.check()
				s.printf("%d of %d binds succeeded, %d of them without publishes; %d messages were kept", c.answered, len(c.binds), c.exact, len(c.kept))
				s.report(s.history.Sum64())
			})
		})
	}
}

// begin starts the brokers and declares the exchange. Then the publishes, binds and faults begin.
func (c *simRecentHistory) begin() {
	s := c.s
	for _, b := range s.brokers {
		b.upgraded = true
		s.after(s.between(0, 300*time.Millisecond), b.start)
	}
	c.awaitServing()
	c.declare(s.brokers[0].process)
	s.until(time.Minute, "the exchange is declared", func() string { return map[bool]string{true: "there is no history"}[c.history == 0] })
	s.after(0, c.publish)
	s.after(0, c.act)
	s.after(time.Second, s.trouble)
}

func (c *simRecentHistory) awaitServing() {
	c.s.until(time.Minute, "all brokers serve", func() string {
		for _, b := range c.s.brokers {
			if p := b.process; p == nil || !p.ready {
				return b.name + " is not ready"
			}
		}
		return c.s.settled()
	})
}

// bindAfterPowerFailure restarts all brokers at once, and binds a queue through each of them. So the
// history comes from checkpoints and logs alone.
func (c *simRecentHistory) bindAfterPowerFailure() {
	s := c.s
	for _, b := range s.brokers {
		b.crash()
	}
	c.awaitServing()
	earlier := len(c.binds)
	for _, b := range s.brokers {
		c.subscribe(b.process)
	}
	s.until(time.Minute, "each broker has bound a queue", func() string {
		if last := c.binds[earlier:]; len(last) < len(s.brokers) || slices.ContainsFunc(last, func(b *simBind) bool { return !b.ended || b.err != nil }) {
			return "a bind has not succeeded"
		}
		return ""
	})
}
