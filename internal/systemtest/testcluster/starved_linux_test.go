package testcluster

import (
	"flag"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var starved = flag.Duration("starved", 0, "how long brokers share 60 % of a core with busy loops; 0 skips the test")

const (
	busyLoops = 40
	// longestStarvedPause is the longest time allowed between two confirms of a publisher.
	longestStarvedPause = 2 * time.Second
)

// TestMeasureStarvedBrokers implements `make measure NAME=starved`. The brokers share a small CPU quota with busy
// loops. The clients run outside that quota, as if they were on another machine.
func TestMeasureStarvedBrokers(t *testing.T) {
	if *starved == 0 {
		t.Skip("skipped: to run this measurement, pass -starved 1m")
	}
	quota, err := newCPUQuota(t)
	if err != nil {
		testsupport.Impossible(t, "it needs root and a control group with a CPU quota: "+err.Error())
	}
	r := startConfig(t, Config{Dir: directory(t), Brokers: 3, Direct: true})
	for _, b := range r.cluster.Brokers {
		enter(t, quota, b.process().PID())
	}
	// The three publishers send a total of 200 messages per second.
	r.load, err = r.cluster.StartLoad(r.ctx, LoadConfig{Queue: "starved", Arguments: quorum("majority"), Rate: 67, Window: 1000, Size: 1024, Seed: r.seed})
	r.must(err)
	t.Cleanup(r.load.Close)
	r.wait(3 * time.Second) // The brokers settle. Release 0.2.0 (see MIRRORMQ) limits itself to one CPU in this time.

	observer := r.cluster.Brokers[0]
	before := r.describe(observer).PromotionsTotal
	r.cluster.fault("starved", r.cluster.Brokers...)
	r.load.Begin()
	stop := startBusyLoops(t, quota)
	r.wait(*starved)
	pauses := r.load.End(r.cluster.Brokers...)
	stop()
	for _, b := range r.cluster.Brokers {
		r.cluster.Ledger.healed(b.index)
	}
	r.judge()
	t.Logf("%v; %d leader changes", pauses, r.describe(observer).PromotionsTotal-before)
	if pauses.Confirms.Length > longestStarvedPause {
		t.Errorf("the longest pause between confirms was %v, want at most %v", pauses.Confirms.Length, longestStarvedPause)
	}
}

// newCPUQuota makes a control group that gets 60 % of a core.
func newCPUQuota(t *testing.T) (systemtest.ControlGroup, error) {
	g, err := systemtest.NewControlGroup(t, "cpu")
	if err != nil {
		return g, err
	}
	return g, g.LimitCPU(0.6, 100*time.Millisecond)
}

// enter moves a running process into a control group.
func enter(t *testing.T, g systemtest.ControlGroup, pid int) {
	t.Helper()
	testsupport.Must(t, g.Set("cgroup.procs", strconv.Itoa(pid)))
}

func startBusyLoops(t *testing.T, g systemtest.ControlGroup) (stop func()) {
	var loops []*exec.Cmd
	stop = sync.OnceFunc(func() {
		for _, loop := range loops {
			_ = loop.Process.Kill()
		}
		for _, loop := range loops {
			_ = loop.Wait() // Returns an error, because the process was killed.
		}
	})
	t.Cleanup(stop)
	for i := range busyLoops {
		loop := exec.Command("sh", "-c", "while :; do :; done")
		loop.SysProcAttr = attributes()
		testsupport.Must(t, loop.Start())
		loops = append(loops, loop)
		pin(t, loop, i)
		enter(t, g, loop.Process.Pid)
	}
	return stop
}

// pin pins the nth busy loop to a processor. Without pinning, the kernel may leave nearly all
// processes of a throttled group on one processor, and the results of runs would differ tenfold.
func pin(t *testing.T, loop *exec.Cmd, n int) {
	t.Helper()
	var allowed, one unix.CPUSet
	testsupport.Must(t, unix.SchedGetaffinity(0, &allowed))
	var processors []int
	for p := 0; len(processors) < allowed.Count(); p++ {
		if allowed.IsSet(p) {
			processors = append(processors, p)
		}
	}
	one.Set(processors[n%len(processors)])
	testsupport.Must(t, unix.SchedSetaffinity(loop.Process.Pid, &one))
}
