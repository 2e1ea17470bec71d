package testcluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/base"
)

// catchUpTime is the timeout for a mirror to catch up. It is not a product guarantee; it is just
// longer than a catch-up takes on a busy machine.
const catchUpTime = 10 * time.Minute

// absence is a run in which a mirror is down while messages flow.
type absence struct {
	*run
	leader, mirror *Broker
	group          uint32
	living         []*Broker
	publishers     uint32 // the number of publishers in all floods
}

// newAbsence starts three brokers and chooses a mirror.
func newAbsence(t *testing.T, args ...string) *absence {
	t.Helper()
	a := &absence{run: startBrokers(t, directory(t), 3, args...)}
	ctx, cancel := context.WithTimeout(a.ctx, recoverTime)
	defer cancel()
	b := a.cluster.Brokers[0]
	a.must(declare([]*Broker{b}, nil, "passing", quorum("majority")))
	a.must(declare([]*Broker{b}, nil, "waiting", quorum("majority")))
	leader, err := a.cluster.Leader(ctx, "passing")
	a.must(err)
	q, err := leader.queue(ctx, "passing")
	a.must(err)
	others := a.cluster.Mirrors(leader)
	a.leader, a.group, a.mirror = leader, q.Group, others[a.random.IntN(2)]
	a.living = a.cluster.Mirrors(a.mirror)
	return a
}

// flood starts a flood, which is a heavy load of publishers and consumers. The publishers connect to
// the brokers that stay up.
func (a *absence) flood(queue string, size int, messages uint64, consumers ...*Broker) *Flood {
	a.t.Helper()
	f, err := a.cluster.StartFlood(FloodConfig{
		Queue: queue, Arguments: quorum("majority"), Publishers: a.living, Consumers: consumers,
		Window: 500, Size: size, First: a.publishers, Messages: messages,
	})
	a.must(err)
	a.publishers += uint32(len(a.living))
	return f
}

// stop ends a flood, and fails the test on a lost or duplicated message.
func (a *absence) stop(f *Flood) {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.ctx, catchUpTime)
	defer cancel()
	a.must(f.Stop(ctx))
}

// windowTime is the interval over which throughput is measured.
const windowTime = 500 * time.Millisecond

// window holds the measurements of one interval.
type window struct {
	phase               string
	confirmed, consumed float64 // per second
	lag                 uint64  // entries that the mirror lacks at the end of the window
	// cores is the CPU use of brokers and clients, in cores. Other processes may have competed for the CPU.
	cores float64
}

// windows measures a flood, interval by interval.
type windows struct {
	*absence
	flood               *Flood
	at                  time.Time
	confirmed, consumed uint64
	cpu                 time.Duration
	list                []window
}

func (a *absence) windows(f *Flood) *windows {
	return &windows{absence: a, flood: f, at: time.Now(), confirmed: f.Confirmed(), consumed: f.Consumed(), cpu: ourCPU()}
}

// ourCPU returns the CPU time of this process and the brokers, or 0 if it is unavailable.
func ourCPU() time.Duration {
	usage, err := procstat.Of(os.Getpid())
	if err != nil {
		return 0
	}
	return usage.CPU
}

// next waits for the end of a window, and returns the mirror's status.
func (w *windows) next(phase string) Mirror {
	w.t.Helper()
	w.must(base.Sleep(w.ctx, time.Until(w.at.Add(windowTime))))
	now, confirmed, consumed := time.Now(), w.flood.Confirmed(), w.flood.Consumed()
	m, err := w.leader.Mirror(w.ctx, w.group, w.mirror)
	w.must(err)
	seconds := now.Sub(w.at).Seconds()
	cpu := ourCPU()
	w.list = append(w.list, window{
		phase, float64(confirmed-w.confirmed) / seconds, float64(consumed-w.consumed) / seconds, m.Lag, (cpu - w.cpu).Seconds() / seconds,
	})
	w.at, w.confirmed, w.consumed, w.cpu = now, confirmed, consumed, cpu
	return m
}

// rates returns the confirm rate of each window in a phase, in ascending order. It also returns the
// mean rate and the mean CPU use.
func (w *windows) rates(phase string) (rates []float64, mean, cores float64) {
	for _, x := range w.list {
		if x.phase == phase {
			rates = append(rates, x.confirmed)
			mean += x.confirmed
			cores += x.cores
		}
	}
	slices.Sort(rates)
	n := float64(max(len(rates), 1))
	return rates, mean / n, cores / n
}

const (
	before, down, during, after = "before", "down", "catching up", "after"
	// steady is how many windows are measured before and after the catch-up.
	steady = 20
)

// String formats the windows and a summary.
func (w *windows) String() string {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "window\tphase\tconfirmed/s\tconsumed/s\tlag\tcores\t")
	for i, x := range w.list {
		fmt.Fprintf(table, "%d\t%s\t%.0f\t%.0f\t%d\t%.1f\t\n", i, x.phase, x.confirmed, x.consumed, x.lag, x.cores)
	}
	table.Flush()
	fmt.Fprintln(table, "phase\tseconds\tconfirmed/s\tof before\tof after\tits median, lowest window\tcores\tconfirmed/core\t")
	_, was, _ := w.rates(before)
	_, is, _ := w.rates(after)
	for _, phase := range []string{before, down, during, after} {
		if rates, mean, cores := w.rates(phase); len(rates) > 0 {
			fmt.Fprintf(table, "%s\t%.1f\t%.0f\t%.0f %%\t%.0f %%\t%.0f %%, %.0f %%\t%.1f\t%.0f\t\n",
				phase, float64(len(rates))*windowTime.Seconds(), mean, 100*mean/was, 100*mean/is,
				100*rates[len(rates)/2]/mean, 100*rates[0]/mean, cores, mean/max(cores, 0.01))
		}
	}
	table.Flush()
	return text.String()
}

// A mirror that was down catches up while the other brokers' clients keep running. After a short
// absence it catches up from the log. After a long absence it needs a checkpoint and message bodies.
func TestAMirrorCatchesUpWhileClientsGoOn(t *testing.T) {
	onlyLong(t)
	for _, x := range []struct {
		name             string
		size             int
		waiting, passing uint64 // messages per publisher
	}{
		{"from the log", 1 << 10, 10_000, 10_000},
		{"from a checkpoint", 64 << 10, 300, 1200},
	} {
		t.Run(x.name, func(t *testing.T) {
			a := newAbsence(t)
			a.cluster.Kill(a.mirror)
			a.pass("waiting", x.size, x.waiting)
			a.pass("passing", x.size, x.passing, a.living...)
			a.pass("waiting", x.size, x.waiting)
			a.comeBack()
			a.inherit(x.size, 4*x.waiting)
		})
	}
}

// pass publishes messages, and consumes them if consumers are given.
func (a *absence) pass(queue string, size int, messages uint64, consumers ...*Broker) {
	a.t.Helper()
	f := a.flood(queue, size, messages, consumers...)
	ctx, cancel := context.WithTimeout(a.ctx, catchUpTime)
	defer cancel()
	a.must(f.Wait(ctx))
	a.stop(f)
}

// lag asks the leader for the mirror's status, and returns false if no broker answers. It updates a.leader,
// because the winner of a group's first election may later hand it to the preferred broker.
func (a *absence) lag() (m Mirror, leads bool) {
	for _, b := range a.living {
		if m, err := b.Mirror(a.ctx, a.group, a.mirror); err == nil {
			a.leader = b
			return m, true
		}
	}
	return Mirror{}, false
}

// comeBack restarts the mirror while the other brokers' clients publish and consume. It checks that
// confirms arrive during each quarter of the catch-up.
func (a *absence) comeBack() {
	a.t.Helper()
	f := a.flood("passing", 1<<10, 0, a.living...)
	a.within(catchUpTime, "the first delivery", func() bool { return f.Consumed() > 0 })
	var away Mirror
	a.within(catchUpTime, "the leader to report the mirror's lag", func() (leads bool) {
		away, leads = a.lag()
		return leads
	})
	a.must(a.mirror.Launch())
	before, confirmed := away.Lag, f.Confirmed()
	a.within(catchUpTime, "the mirror to catch up", func() bool {
		m, leads := a.lag()
		if !leads {
			return false
		}
		if before >= m.Lag+away.Lag/4 {
			if f.Confirmed() == confirmed {
				a.fail(fmt.Errorf("nothing was confirmed while the mirror went from %d to %d entries behind", before, m.Lag))
			}
			before, confirmed = m.Lag, f.Confirmed()
		}
		return m.CaughtUp()
	})
	a.stop(f)
}

// inherit makes the mirror the leader, kills the previous leader, and checks that the mirror
// delivers all queued messages.
func (a *absence) inherit(size int, messages uint64) {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.ctx, recoverTime)
	defer cancel()
	a.must(a.mirror.AwaitReady(ctx))
	a.must(a.leader.Transfer(ctx, a.group, a.mirror))
	a.cluster.Kill(a.leader)
	f, err := a.cluster.StartFlood(FloodConfig{
		Queue: "waiting", Arguments: quorum("majority"), Consumers: []*Broker{a.mirror}, Window: 500, Size: size,
	})
	a.must(err)
	a.within(catchUpTime, "the queued messages to be consumed", func() bool { return f.Consumed() >= messages })
	a.stop(f)
	for _, queue := range []string{"waiting", "passing"} {
		a.within(catchUpTime, "the queue to be empty", func() bool {
			q, err := a.mirror.queue(ctx, queue)
			return err == nil && q.Messages == 0
		})
	}
}

// TestMeasureCatchUp keeps a mirror down while messages of 1 KiB are published and consumed. The flag
// -catchup sets the number of messages. The test prints how long the catch-up takes, and the other
// brokers' throughput before, during and after the catch-up. It fails on lost or duplicated messages,
// but never because of the measured times.
func TestMeasureCatchUp(t *testing.T) {
	if *catchUp == 0 {
		t.Skip("skipped: run this measurement with -catchup N")
	}
	for _, m := range []struct {
		name             string
		passing, backlog uint64
	}{
		{"the log still has all missed entries", min(*catchUp, 50_000), 0},
		{"all consumed", *catchUp, 0},
		{"a backlog of one third", *catchUp, *catchUp / 3},
	} {
		t.Run(m.name, func(t *testing.T) {
			a := newAbsence(t)
			f := a.flood("passing", 1024, 0, a.living...)
			w := a.windows(f)
			for range steady / 5 {
				w.next("warming up")
			}
			for range steady {
				w.next(before)
			}
			a.cluster.Kill(a.mirror)
			if m.backlog > 0 {
				waiting := a.flood("waiting", 1024, m.backlog/2)
				a.must(waiting.Wait(a.ctx))
				a.stop(waiting)
			}
			for until := w.confirmed + m.passing; f.Confirmed() < until; {
				w.next(down)
			}
			a.must(a.mirror.Launch())
			for restarted := time.Now(); ; {
				if w.next(during).CaughtUp() {
					t.Logf("caught up after %.1f s", time.Since(restarted).Seconds())
					break
				}
			}
			for range steady {
				w.next(after)
			}
			a.stop(f)
			t.Logf("%d messages passed through, with a backlog of %d:\n%s", m.passing, m.backlog, w)
		})
	}
}
