package systemtest

import (
	"context"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// startTime is enough for a cluster of RabbitMQ on a busy machine.
const startTime = 5 * time.Minute

// EvenPlacement is the variable with which the tests' brokers put queues into different groups, and never move them by
// themselves. Unlike the flag, which overrides it, older releases ignore it.
const EvenPlacement = "MIRRORMQ_QUEUE_PLACEMENT=even"

// Start starts a broker of any program as a process. It is killed when the test ends. To start a broker again on its
// data, pass its Program and Config.
func Start(t testing.TB, program launch.Program, config launch.Config) *launch.Broker {
	t.Helper()
	return StartCluster(t, program, config, 1).Brokers[0]
}

// StartCluster is like Start, for n brokers. A test that fails shows the end of their output.
func StartCluster(t testing.TB, program launch.Program, config launch.Config, n int) *launch.Cluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), startTime)
	defer cancel()
	config.Env = []string{EvenPlacement}
	cluster, err := launch.StartCluster(ctx, program, config, n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cluster.Kill()
		if t.Failed() {
			t.Logf("the output of %s ends with:\n%s", program.Name(), cluster.Tail(4000))
		}
	})
	return cluster
}
