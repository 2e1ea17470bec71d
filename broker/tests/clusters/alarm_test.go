package clusters

import (
	"context"
	"math"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// A starting broker must announce its alarm, because the broker receives replicated entries even
// before it serves clients.
func TestStartingBrokerAnnouncesItsAlarm(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 5)
	c.Leader(0)
	c.Stop("b2", "b3", "b4", "b5")
	c.Isolated["b1"] = true
	config := c.Configs["b2"]
	config.DiskFreeLimit = math.MaxInt64
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		b, err := broker.Start(ctx, config)
		if err == nil {
			_ = b.Stop(ctx)
		}
		ended <- err
	}()
	c.Eventually("b1 to learn of b2's alarm", func() bool { return c.Member("b1", "b2").Alarm == "low on disk" })
	cancel()
	if <-ended == nil {
		t.Error("the start succeeded with two of five brokers, want an error")
	}
}
