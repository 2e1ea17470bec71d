package page

import (
	"bufio"
	"encoding/json"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const (
	queues, connections = 50_000, 5_000
	// watched is the length of one measurement of the brokers' CPU time, with or without the page open.
	watched = time.Minute
)

// TestMeasureAnOrdinaryCluster measures the page on the three working brokers of the screenshots.
func TestMeasureAnOrdinaryCluster(t *testing.T) {
	systemtest.Suite(t)
	cluster := startScene(t)
	pass(t, 15*time.Second) // The leaders settle, and the brokers release the memory of their start.
	measure(t, cluster)
}

// TestMeasureALargeBroker measures the page with many queues and connections.
func TestMeasureALargeBroker(t *testing.T) {
	systemtest.Suite(t)
	cluster := systemtest.StartCluster(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, launch.Config{Dir: t.TempDir()}, 1)
	var many []object
	for i := range queues {
		many = append(many, queue(fmt.Sprintf("q.%05d", i), nil))
	}
	define(t, cluster.Brokers[0], object{"queues": many})
	for i := range connections {
		connect(t, cluster.Brokers[0], fmt.Sprint("client ", i))
	}
	measure(t, cluster)
}

// measure reports how fast the page loads. It fails if the open first view costs the brokers 1 % of a core.
func measure(t *testing.T, cluster *launch.Cluster) {
	t.Helper()
	before := cost(t, cluster)
	page := browser(t, "scale", cluster.Brokers[0])
	out, err := page.StdoutPipe()
	must(t, err)
	must(t, page.Start())
	lines := bufio.NewScanner(out)
	for range 2 {
		if !lines.Scan() {
			t.Fatal("the page did not open")
		}
		var seen struct {
			View      string
			MS, Bytes int
		}
		must(t, json.Unmarshal(lines.Bytes(), &seen))
		t.Logf("first view of %s: %d ms, %d bytes", seen.View, seen.MS, seen.Bytes)
	}
	with := cost(t, cluster)
	must(t, page.Process.Signal(syscall.SIGTERM))
	_ = page.Wait() // Returns an error, because a signal ended the process.
	after := cost(t, cluster)
	t.Logf("the brokers take %.2f %% of a core with the page open, %.2f %% before and %.2f %% afterwards", with, before, after)
	if extra := with - (before+after)/2; extra >= 1 {
		t.Errorf("the open page costs %.2f %% of a core, want less than 1 %%", extra)
	}
}

// cost returns the CPU use of all brokers together, in percent of a core.
func cost(t *testing.T, cluster *launch.Cluster) float64 {
	t.Helper()
	used := func() (sum time.Duration) {
		for _, pid := range cluster.PIDs() {
			process, err := procstat.One(pid)
			must(t, err)
			sum += process.CPU
		}
		return sum
	}
	before, begun := used(), time.Now()
	pass(t, watched)
	return 100 * (used() - before).Seconds() / time.Since(begun).Seconds()
}

var must = testsupport.Must
