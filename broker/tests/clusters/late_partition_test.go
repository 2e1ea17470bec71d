package clusters

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Regression: a broker that lost its majority late in its start never told its owner, and so stalled systemd's boot.
func TestABrokerReportsAMajorityThatIsLostDuringItsStart(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Copies, c.Groups = 1, 3 })
	// With a transient exchange, the last steps of a start need a majority.
	bt.Must(t, bt.NewClient(t, c.Brokers["b2"]).ExchangeDeclare("transient", "fanout", false, false, false, false, nil))
	c.Stop("b1", "b3")

	var starting sync.WaitGroup
	defer starting.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	held, release := context.WithCancel(ctx)
	defer release()
	var isLate, reported atomic.Bool
	config := c.Configs["b1"]
	config.OnCutOff = func(*broker.Broker) { reported.Store(true) }
	// The warning about b3's group holds the start, until b2 has stopped too.
	config.Logger = slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey && strings.HasPrefix(a.Value.String(), "starting although a group has no leader") {
			isLate.Store(true)
			<-held.Done()
		}
		return a
	}}))
	starting.Go(func() {
		if b, err := broker.Start(ctx, config); err == nil {
			t.Error("b1 has started, want it to wait for a majority")
			_ = b.Stop(ctx)
		}
	})
	wait.For(t, "b1 to reach the last steps of its start", isLate.Load)
	c.Stop("b2")
	release()
	wait.For(t, "b1 to report that it is partitioned", reported.Load)
}
