package sizing

import (
	"flag"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var measures = flag.Bool("measure", false, "also play the large cases, and RabbitMQ")

const mib = 1 << 20

// The manual names these constants, for a broker with one queue group.
const (
	restingDisk   = 48 * mib
	restingMemory = 32 * mib
)

func onlyToMeasure(t *testing.T) {
	if !*measures {
		t.Skip(`skipped: "make measure NAME=sizing" runs this measurement`)
	}
}

func startOurs(t *testing.T, brokers int, args ...string) *launch.Cluster {
	systemtest.Suite(t)
	return start(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, brokers, args...)
}

func start(t *testing.T, program launch.Program, brokers int, args ...string) *launch.Cluster {
	return systemtest.StartCluster(t, program, launch.Config{Dir: t.TempDir(), Args: args}, brokers)
}

// use is what a broker takes, in bytes. The memory leaves out the program's file.
type use struct{ disk, memory int64 }

func (u use) String() string {
	return fmt.Sprintf("%d MiB on disk and %d MiB of memory", u.disk/mib, u.memory/mib)
}

// largestUse returns the highest figures among the brokers.
func largestUse(t *testing.T, cluster *launch.Cluster) (largest use) {
	for _, b := range cluster.Brokers {
		usage, err := procstat.Of(b.PID())
		testsupport.Must(t, err)
		output, _ := exec.Command("du", "-sk", b.Config.DataDir()).Output() // It complains about files that vanish.
		var kib int64
		_, err = fmt.Sscan(string(output), &kib)
		testsupport.Must(t, err)
		largest = use{max(largest.disk, kib<<10), max(largest.memory, usage.Anonymous)}
	}
	return largest
}

// awaitUse gives the brokers a minute to get within a bound. A measurement always reads them after that minute.
func awaitUse(t *testing.T, cluster *launch.Cluster, most use) (got use) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; <-time.After(2 * time.Second) {
		got = largestUse(t, cluster)
		fits, isOver := got.disk <= most.disk && got.memory <= most.memory, time.Now().After(end)
		if fits && (isOver || !*measures) {
			return got
		}
		if isOver {
			t.Fatalf("after a minute, a broker has %v, want at most %v", got, most)
		}
	}
}

// idleShare returns the percentage of a core that the brokers take together, once they have settled.
func idleShare(t *testing.T, cluster *launch.Cluster) float64 {
	const period = 20 * time.Second
	<-time.After(period)
	before := cpuTime(t, cluster)
	<-time.After(period)
	return 100 * float64(cpuTime(t, cluster)-before) / float64(period)
}

func cpuTime(t *testing.T, cluster *launch.Cluster) time.Duration {
	usage, err := procstat.Of(cluster.PIDs()...)
	testsupport.Must(t, err)
	return usage.CPU
}
