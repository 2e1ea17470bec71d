package membership

import (
	"fmt"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// awaitRebalance waits until b2 knows of no more rebalancing steps, and done returns true. The steps
// run one after another, and on a busy machine each may wait for elections. So each gets its own time limit.
func awaitRebalance(c *bt.Cluster, what string, done func() bool) {
	c.T.Helper()
	left := 0
	for finished := false; !finished; {
		wait.Until(c.T, what, func() error {
			before := left
			left = c.Status("b2").RebalancesLeft
			finished = left == 0 && done()
			if finished || left < before {
				return nil
			}
			return fmt.Errorf("%d rebalancing steps are left", left)
		})
	}
}

// longestCooldown is how long a leader may keep a group from its preferred broker, if that broker has
// often seemed lost while it led: see elect.Timing.BalanceCooldown. A busy machine causes such losses.
const longestCooldown = 160 * time.Second

// awaitPreferredLeader waits until a group's preferred broker has got the leadership without an order.
// Any later election takes it away for another cooldown, so a test must not wait for all groups at once.
func awaitPreferredLeader(c *bt.Cluster, id entry.GroupID) {
	c.T.Helper()
	wait.Within(c.T, longestCooldown+wait.Patience, fmt.Sprint("the preferred broker to lead group ", id), func() error {
		if g := c.Group("b1", id); g.Leader != g.Preferred {
			return fmt.Errorf("%q leads, want %s", g.Leader, g.Preferred)
		}
		return nil
	})
}
