package streams

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// steppingClock is a wall clock that a test can set.
type steppingClock struct{ ahead atomic.Int64 }

func (c *steppingClock) now() time.Time {
	return time.Now().Round(0).Add(time.Duration(c.ahead.Load()))
}

func (c *steppingClock) use(config *broker.Config) { config.Clock = c.now }

// nextSecond returns a whole second, as AMQP's timestamps need, that lies well between earlier and later chunks.
func (c *steppingClock) nextSecond(t *testing.T) time.Time {
	const margin = 500 * time.Millisecond // The group's clock may differ a little from this one.
	between := c.now().Add(margin + time.Second).Truncate(time.Second)
	wait.For(t, "time to pass", func() bool { return c.now().After(between.Add(margin)) })
	return between
}

func TestASearchByTimeFollowsACorrectedClock(t *testing.T) {
	for _, step := range []time.Duration{10 * time.Hour, -10 * time.Hour} {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			t.Parallel()
			var clock steppingClock
			cluster := bt.StartFormedCluster(t, 3, clock.use)
			b := cluster.Brokers["b1"]
			c := bt.NewClient(t, b)
			declare(c, "x-max-age", "1h")
			publish(c, 0, 0)
			clock.ahead.Store(int64(step))
			clock.nextSecond(t) // The brokers tell each other of the step.
			publish(c, 1, 1)
			between := clock.nextSecond(t)
			publish(c, 2, 2)

			for _, at := range cluster.Brokers {
				readFrom(t, at, between).expect(2, 2)
			}
			oldest := 0
			if step > 0 {
				oldest = 1 // The first chunk keeps its time.
			}
			readFrom(t, b, "1h").expect(oldest, 2)
			readFrom(t, b, "first").expect(0, 2)
			awaitEqualFiles(cluster, t, cluster.Names...)

			saved := bt.BackupOf(t, b, "")
			bt.ValueOf[int](t)(c.QueueDelete("s", false, false, false))
			bt.RestoreTo(t, b, "", saved, 200)
			readFrom(t, b, 1).expect(1, 2)
		})
	}
}
