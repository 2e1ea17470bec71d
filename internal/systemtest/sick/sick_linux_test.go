package sick

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var (
	products = flag.String("products", "mirrormq,rabbitmq", "the products in the measurement sick")
	faults   = flag.String("faults", "", "the faults in the measurement sick, such as hang,loss; default: all")
	before   = flag.Duration("before", 3*time.Second, "how long the former p50 is measured")
	stay     = flag.Duration("stay", 10*time.Second, "how long a run goes on after the time in which it must settle")
)

// target has two upper bounds for a figure.
type target struct{ must, aim float64 }

var (
	settleTarget = target{15, 3}  // in seconds
	ratioTarget  = target{2, 1.2} // the p99, divided by the reference's
	pauseTarget  = target{2, 0.5} // in seconds, if a leader's disk hangs
)

func (t target) judge(figure float64) string {
	switch {
	case figure <= t.aim:
		return "aim met"
	case figure <= t.must:
		return "must met"
	}
	return "**missed**"
}

// pair holds a figure for confirms, and one for declares.
type pair [2]time.Duration

func (p pair) String() string {
	return fmt.Sprintf("%.1f / %.1f", p[0].Seconds()*1000, p[1].Seconds()*1000)
}

// percentiles covers the requests that began in a period.
func (l *load) percentiles(percent int, from, to time.Time) pair {
	return pair{l.confirms.between(from, to).percentile(percent), l.declares.between(from, to).percentile(percent)}
}

// outcome is one row of the table.
type outcome struct {
	fault, role string
	former      pair
	settled     time.Duration
	// p50 and p99 are from the time after "settled". If the run never settled, they are from its second half.
	p50, p99 pair
	pause    pair
	nacks    int
	events   *events // nil for RabbitMQ
}

func (o outcome) hasSettled() bool { return o.settled.Seconds() <= settleTarget.must }

// TestMeasureSickBroker implements `make measure NAME=sick`.
func TestMeasureSickBroker(t *testing.T) {
	enclose(t, func(group systemtest.ControlGroup) {
		played, playedRoles := chosenFaults(t, group), chosen(t, *roles, leader, mirror)
		for _, product := range chosen(t, *products, "mirrormq", "rabbitmq") {
			t.Run(product, func(t *testing.T) {
				prepare := prepareMirrorMQ
				if product == "rabbitmq" {
					prepare = startRabbitMQ(t)
				}
				var outcomes []outcome
				run := func(f fault, role string) {
					t.Run(f.name+"/"+role, func(t *testing.T) { outcomes = append(outcomes, play(t, prepare(t, role), f, role)) })
				}
				for _, f := range played {
					for _, role := range playedRoles {
						run(f, role)
					}
				}
				run(fault{stopped, stopVictim}, mirror)
				printOutcomes(product, outcomes)
			})
		}
	})
}

func chosenFaults(t *testing.T, group systemtest.ControlGroup) []fault {
	all := allFaults(group)
	if *faults == "" {
		return all
	}
	var known []string
	for _, f := range all {
		known = append(known, f.name)
	}
	names := chosen(t, *faults, known...)
	return slices.DeleteFunc(all, func(f fault) bool { return !slices.Contains(names, f.name) })
}

// prepareMirrorMQ starts new brokers for each run, because a broker that was sick before waits longer to lead again.
func prepareMirrorMQ(t *testing.T, role string) *cluster {
	c := startOnDisks(t, mirrorMQ(t), launch.Config{})
	c.lead(t, leaderIn(role))
	return c
}

// startRabbitMQ starts one cluster for all runs, because that is slow. The node that declares a queue leads it.
func startRabbitMQ(t *testing.T) (prepare func(t *testing.T, role string) *cluster) {
	if err := launch.Installed(launch.RabbitMQ{}); err != nil {
		testsupport.Impossible(t, err.Error())
	}
	t.Log("the peer is", launch.Version(t.Context(), launch.RabbitMQ{}))
	c := startOnDisks(t, launch.RabbitMQ{}, launch.Config{Settings: "queue_leader_locator = client-local\n"})
	return func(*testing.T, string) *cluster { return c }
}

// play measures one fault, undoes it, and verifies the messages.
func play(t *testing.T, c *cluster, f fault, role string) outcome {
	l := startLoad(t, loadConfig{
		urls: c.healthyURLs(), declareAt: c.URLs()[leaderIn(role)],
		rate: cmp.Or(*rate, 100), declarers: 20, keepsQueues: f.name == stopped,
	})
	began := time.Now()
	testsupport.Must(t, l.run(*before))
	o := outcome{fault: f.name, role: role, former: l.percentiles(50, began, time.Now())}

	endWatch := func() *events { return nil }
	if _, isOurs := c.Brokers[0].Program.(launch.MirrorMQ); isOurs {
		endWatch = c.watch(t, 200*time.Millisecond)
	}
	undo, err := f.inject(c)
	testsupport.Must(t, err)
	undo = sync.OnceValue(undo)
	defer undo() // After a failure, the clients can end only on a healthy cluster.
	o.follow(t, l)
	o.events = endWatch()
	testsupport.Must(t, undo())

	if err := l.verify(); err != nil {
		t.Fatal(systemtest.BrokenPromise, err)
	}
	o.nacks = int(l.nacks.Load())
	return o
}

// follow lets the clients work from the start of a fault, until they have stayed settled, or can't settle in time.
func (o *outcome) follow(t *testing.T, l *load) {
	began := time.Now()
	var now, from time.Time
	limit := func(former time.Duration) time.Duration { return max(2*former, former+5*time.Millisecond) }
	for {
		testsupport.Must(t, l.run(500*time.Millisecond))
		now = time.Now()
		if o.fault != stopped { // The reference counts as it is.
			o.settled = max(
				l.confirms.between(began, now).settled(began, now, l.rate, limit(o.former[0])),
				l.declares.between(began, now).settled(began, now, float64(l.declarers), limit(o.former[1])),
			)
		}
		if !o.hasSettled() {
			from = began.Add(now.Sub(began) / 2)
			break
		}
		// A fault may spoil the p99 long after the p50 has settled. So the p99 counts from the time that is allowed.
		from = began.Add(time.Duration(settleTarget.must) * time.Second)
		if now.Sub(from) >= *stay {
			break
		}
	}
	o.p50, o.p99 = l.percentiles(50, from, now), l.percentiles(99, from, now)
	o.pause = l.percentiles(100, began, now)
}

func printOutcomes(product string, outcomes []outcome) {
	var reference pair
	for _, o := range outcomes {
		if o.fault == stopped {
			reference = o.p99
		}
	}
	fmt.Println("\nTimes are in ms, for confirms / declares. A run that never settled shows the p50 and p99 of its second half.")
	printHead("broker", "fault", "role", "former p50", "settled after", "p50", "p99", "p99 ÷ stopped", "longest pause", "nacks", "called sick")
	for _, o := range outcomes {
		printRow(product, o.fault, o.role, o.former.String(), o.settledCell(), o.p50.String(), o.p99.String(),
			o.ratioCell(reference), o.pauseCell(), fmt.Sprint(o.nacks), o.verdictCell())
	}
	fmt.Println()
}

func (o outcome) settledCell() string {
	if o.fault == stopped {
		return ""
	}
	judged := settleTarget.judge(o.settled.Seconds())
	if !o.hasSettled() {
		return fmt.Sprintf("over %.0f s (%s)", settleTarget.must, judged)
	}
	return fmt.Sprintf("%.1f s (%s)", o.settled.Seconds(), judged)
}

func (o outcome) ratioCell(reference pair) string {
	if o.fault == stopped || reference == (pair{}) {
		return ""
	}
	if o.p99[0] == 0 || o.p99[1] == 0 {
		return "the clients stood still (**missed**)"
	}
	confirms, declares := o.p99[0].Seconds()/reference[0].Seconds(), o.p99[1].Seconds()/reference[1].Seconds()
	return fmt.Sprintf("%.1f / %.1f (%s)", confirms, declares, ratioTarget.judge(max(confirms, declares)))
}

func (o outcome) pauseCell() string {
	if o.fault != hang || o.role != leader {
		return o.pause.String()
	}
	return fmt.Sprintf("%v (%s)", o.pause, pauseTarget.judge(max(o.pause[0], o.pause[1]).Seconds()))
}

// verdictCell has the first verdict on each broker, so that a wrong one shows too.
func (o outcome) verdictCell() string {
	if o.events == nil {
		return ""
	}
	var judged, texts []string
	for _, v := range o.events.verdicts {
		if !slices.Contains(judged, v.broker) {
			judged, texts = append(judged, v.broker), append(texts, v.String())
		}
	}
	return cmp.Or(strings.Join(texts, "; "), "never")
}
