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

func TestAMemberThatRestartsWithAWrongSecretNamesTheCause(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 2)
	c.Stop("b1")

	var starting sync.WaitGroup
	defer starting.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var isNamed atomic.Bool
	config := c.Configs["b1"]
	config.ClusterSecret += " with a typing error"
	config.Logger = slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if strings.Contains(a.Value.String(), "has a different secret") {
			isNamed.Store(true)
		}
		return a
	}}))
	starting.Go(func() {
		if b, err := broker.Start(ctx, config); err == nil {
			t.Error("b1 has started, want it to wait for a majority")
			_ = b.Stop(ctx)
		}
	})
	wait.For(t, "b1 to log that its secret differs", isNamed.Load)
}
