package testcluster

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var (
	measuredSizes = systemtest.SizesFlag(3)
	oldBuild      = flag.String("old", "", "the absolute path of another build, whose stalls are measured too")
)

// measured is a row of the table of stalls.
type measured struct {
	name   string
	fault  Fault
	leader bool // true if the fault hits the leader, false if it hits a mirror
	lasts  time.Duration
}

func measurements() []measured {
	// On a busy machine, a silent broker counts as down after 3 s. One that returns earlier was only slow, so
	// the next election waits twice as long, and each run would depend on the one before.
	pause := 4 * time.Second
	if *long {
		pause = 25 * time.Second
	}
	return []measured{
		{"no fault", Nothing, true, 2 * time.Second},
		{"leader killed", Killed, true, 2 * time.Second},
		{fmt.Sprintf("leader paused %v", pause), Paused, true, pause},
		{"leader partitioned", Partitioned, true, 4 * time.Second},
		{"leader in a black hole", Unheard, true, 4 * time.Second},
		{"leader stopped", Stopped, true, 2 * time.Second},
		{"mirror killed", Killed, false, 2 * time.Second},
		{fmt.Sprintf("mirror paused %v", pause), Paused, false, pause},
	}
}

// TestMeasureStandStills prints, for each fault, the longest time for which a client of a healthy
// broker got no confirm or no message. The flag -measure sets the number of runs, and the test prints
// the median and the worst result. The column "disk alone" shows the longest stall of a probe that
// writes and syncs 4 KiB on the same disk. Such stalls are caused by the machine. The test fails on
// lost or duplicated messages, but never because of timings.
func TestMeasureStandStills(t *testing.T) {
	if *measure == 0 {
		t.Skip("skipped: run this measurement with -measure N")
	}
	if slices.Min(*measuredSizes) < 3 {
		t.Fatalf("the sizes are %v, want at least 3 brokers, so that a majority is left", *measuredSizes)
	}
	type build struct{ name, binary string }
	builds := []build{{"this", systemtest.Binary(t)}}
	if *oldBuild != "" {
		builds = append(builds, build{"old", *oldBuild})
	}
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "ms: median / worst\tbrokers\tbuild\tconfirms\tdeliveries\tdisk alone\tconfirms, coming back\tdeliveries, coming back\tdisk alone\tlost\tduplicated\tnacked\t")
	for _, m := range measurements() {
		for _, size := range *measuredSizes {
			for _, b := range builds {
				t.Run(fmt.Sprintf("%s, %d brokers, %s build", m.name, size, b.name), func(t *testing.T) {
					fmt.Fprintf(w, "%s\t%d\t%s\t%s\n", m.name, size, b.name, m.stalls(t, size, b.binary))
				})
			}
		}
	}
	w.Flush()
	t.Logf("the longest stall of a client of a healthy broker, over %d runs of each fault:\n%s", *measure, table.String())
}

// stalls plays the fault on a new cluster, and returns the cells of its row. The cluster has the default
// settings, because its number of groups may affect the stalls.
func (m measured) stalls(t *testing.T, size int, binary string) string {
	r := startConfig(t, Config{Binary: binary, Dir: directory(t), Brokers: size}).withClients(quorum("majority"))
	var columns [6][]time.Duration
	for range *measure {
		victim := r.leader()
		if !m.leader {
			victim = r.mirrorWithReplica()
		}
		o := r.play(m.fault, victim, m.lasts)
		for i, gap := range []Gap{
			o.During.Confirms, o.During.Deliveries, o.During.Disk,
			o.Mending.Confirms, o.Mending.Deliveries, o.Mending.Disk,
		} {
			columns[i] = append(columns[i], gap.Length)
		}
	}
	counts := r.judge()
	var cells strings.Builder
	for _, gaps := range columns {
		slices.Sort(gaps)
		fmt.Fprintf(&cells, "%d / %d\t", gaps[len(gaps)/2].Milliseconds(), gaps[len(gaps)-1].Milliseconds())
	}
	fmt.Fprintf(&cells, "%d\t%d\t%d\t", counts.Lost, counts.Duplicated, counts.NackedLiving)
	return cells.String()
}

// mirrorWithReplica returns a random broker that has a replica of the clients' queue, and does not lead it.
func (r *run) mirrorWithReplica() (mirror *Broker) {
	wait.Until(r.t, "the leader lists a mirror", func() error {
		leader := r.leader()
		q, err := leader.queue(r.ctx, r.load.config.Queue)
		if err != nil {
			return err
		}
		mirror = r.mirror()
		_, err = leader.Mirror(r.ctx, q.Group, mirror)
		return err
	})
	return mirror
}
