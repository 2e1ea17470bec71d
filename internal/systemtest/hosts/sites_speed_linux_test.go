package hosts

import (
	"bytes"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var outage = flag.Duration("outage", 10*time.Minute, "how long the measurement cuts the line between the sites")

func TestMeasureStandby(t *testing.T) {
	if !*measuresSpeed {
		t.Skip(`skipped: "make measure NAME=standby" runs this measurement`)
	}
	t.Run("load", measureStandbyLoad)
	t.Run("confirms", measureConfirms)
	t.Run("slow-broker", measureSlowBroker)
	t.Run("lines", measureBadLines)
	t.Run("outage", measureOutage)
	t.Run("failover", measureFailover)
}

func newCompleteSites(t *testing.T) *twoSites {
	s := newTwoSites(t)
	s.standby.standBy(s.active[0])
	s.active[0].awaitStandbys(1)
	return s
}

// typical runs that scenario at the active brokers of the near site. A rate of 0 means no limit. It returns the result,
// and the longest lag in seconds.
func (s *twoSites) typical(what string, rate int, lasts time.Duration) (result report.Report, longestLag float64) {
	all := bench.Scenarios()
	scenario := all[slices.IndexFunc(all, func(s bench.Named) bool { return s.Name == "typical" })].Scenario
	scenario.WarmUp, scenario.Duration, scenario.Rate = 3*time.Second, lasts, float64(rate)
	var target bench.Target
	for _, b := range s.active {
		if b.host == NearSite {
			target.URLs, target.PIDs = append(target.URLs, b.url()), append(target.PIDs, b.process.PID())
		}
	}
	ctx, stop := context.WithCancel(s.t.Context())
	watched := make(chan []float64, 1)
	go func() { watched <- s.watchLag(ctx) }()
	result, err := bench.Run(ctx, target, scenario)
	stop()
	testsupport.Must(s.t, err)
	const precision = 100 * time.Microsecond
	fmt.Printf("%s: %.0f events/s, %v of the active site's CPU for each, confirm p50 %v, p99 %v, longest %v", what, result.Rate(),
		result.CPUPerMessage().Round(time.Microsecond), result.Confirm.P50.Round(precision), result.Confirm.P99.Round(precision), result.Confirm.Max.Round(time.Millisecond))
	if lags := <-watched; len(lags) > 0 {
		longestLag = slices.Max(lags)
		fmt.Printf("; lag p50 %.1f s, longest %.1f s", lags[len(lags)/2], longestLag)
	}
	fmt.Println()
	return result, longestLag
}

// watchLag returns the lags that the active site shows until ctx ends, in ascending order.
func (s *twoSites) watchLag(ctx context.Context) (lags []float64) {
	for base.Sleep(ctx, 700*time.Millisecond) == nil {
		if all, _ := s.active[0].standbys(); len(all) > 0 && all[0].Lag != nil {
			lags = append(lags, *all[0].Lag)
		}
	}
	slices.Sort(lags)
	return lags
}

// A fourth mirror in the standby's place costs the shared processors and disks as much. It is drained, so it leads nothing.
func measureConfirms(t *testing.T) {
	const rounds, rate, allowed = 3, 500, 1.2
	starts := []struct {
		name  string
		start func(*twoSites)
	}{
		{"with a passive mirror", func(s *twoSites) {
			s.standby.serve("--join", s.active[0].address(6222))
			s.active[0].insist("set", "groups", "4")
			s.active[0].insist("set", "copies", "4")
			s.active[0].insist("drain", s.standby.name)
		}},
		{"with a standby", func(s *twoSites) {
			s.active[0].insist("set", "groups", "4")
			s.standby.standBy(s.active[0])
			s.active[0].awaitStandbys(1)
		}},
	}
	var p99s [2][]time.Duration
	for range rounds {
		for i, c := range starts {
			t.Run(c.name, func(t *testing.T) {
				s := newTwoSites(t)
				c.start(s)
				result, _ := s.typical(c.name, rate, 10*time.Second)
				p99s[i] = append(p99s[i], result.Confirm.P99)
			})
		}
	}
	if t.Failed() {
		return
	}
	median := func(all []time.Duration) float64 { return float64(slices.Sorted(slices.Values(all))[len(all)/2]) }
	ratio := median(p99s[1]) / median(p99s[0])
	fmt.Printf("the p99 of confirms with a standby is %.2f of that with a passive mirror\n", ratio)
	if ratio > allowed {
		t.Errorf("want at most %v", allowed)
	}
}

// One active broker moves 300 ms away under load. A publisher at b1 uses a queue that b1 leads.
func measureSlowBroker(t *testing.T) {
	s := newSitesAt(t, 0, NearSite, NearSite, NearSite, FarSite)
	b1 := s.active[0]
	b1.do("queue", "declare", "backlog", "--arg", "x-queue-leader-locator=client-local")
	s.standby.standBy(b1)
	b1.awaitStandbys(1)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	longest := make(chan time.Duration, 1)
	go func() { longest <- longestPause(ctx, b1) }()
	slowing := time.AfterFunc(5*time.Second, func() { s.line.ExtraDelay.Store(int64(300 * time.Millisecond)) })
	defer slowing.Stop()
	_, lag := s.typical("one active broker 300 ms away", lightLoad, 30*time.Second)
	stop()
	pause := <-longest
	fmt.Printf("the longest pause of a healthy queue's publisher is %v\n", pause.Round(time.Millisecond))
	if lag >= 5 || pause >= 300*time.Millisecond {
		t.Error("want a lag below 5 s, and no pause as long as the slow broker's delay")
	}
}

// The standby and the line share the active site's processors. So that site's CPU time says more than its rate.
func measureStandbyLoad(t *testing.T) {
	s := newTwoSites(t)
	for range 2 {
		s.typical("without a standby", 0, 8*time.Second)
		s.standby.standBy(s.active[0])
		s.active[0].awaitStandbys(1)
		s.typical("with a standby", 0, 8*time.Second)
		s.active[0].do("remove", s.standby.name)
		s.standby.kill()
		testsupport.Must(t, os.RemoveAll(s.standby.data))
	}
}

func measureBadLines(t *testing.T) {
	s := newCompleteSites(t)
	s.typical("a good line", lightLoad, 10*time.Second)
	s.line.LossPercent.Store(1)
	s.typical("1 % loss", lightLoad, 20*time.Second)
	s.line.LossPercent.Store(0)
	s.line.BytesPerSecond.Store(1_000_000)
	began, before := time.Now(), s.line.Carried.Load()
	burst := s.active[0].command("publish", "--url", s.active[0].url(), "--declare", "burst")
	burst.Stdin = randomLines(20_000, 1000)
	testsupport.Must(t, burst.Run())
	s.active[0].awaitStandbys(1)
	fmt.Printf("a burst of 20 MB on a line of 1 MB/s: %.1f MB on the line, complete after %.0f s\n",
		float64(s.line.Carried.Load()-before)/1e6, time.Since(began).Seconds())
}

func measureOutage(t *testing.T) {
	s := newCompleteSites(t)
	cut := time.AfterFunc(10*time.Second, func() { s.line.LossPercent.Store(100) })
	defer cut.Stop()
	mend := time.AfterFunc(10*time.Second+*outage, func() { s.line.LossPercent.Store(0) })
	defer mend.Stop()
	s.typical(fmt.Sprint("a cut of ", *outage), lightLoad, *outage+30*time.Second)
	began := time.Now()
	s.active[0].awaitStandbys(1)
	fmt.Printf("complete %.1f s after the end of the load\n", time.Since(began).Seconds())
}

func measureFailover(t *testing.T) {
	s := newCompleteSites(t)
	b1, s1 := s.active[0], s.standby
	b1.do("publish", "--declare", "backlog", "--count", "1000000", "--size", "100")
	b1.awaitStandbys(1)

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	longest := make(chan time.Duration, 1)
	go func() { longest <- longestPause(ctx, b1, s1) }()
	b1.do("standby", "switch", "--yes")
	s1.awaitStandbys(3)
	s1.do("standby", "switch", "--yes")
	b1.awaitStandbys(1)
	stop()
	fmt.Printf("a planned switch and back: the longest pause of a publisher is %.1f s\n", (<-longest).Seconds())

	for _, b := range s.active {
		b.kill()
	}
	s1.insist("promote", "--dry-run")
	began := time.Now()
	s1.do("promote", "--yes")
	s1.do("publish", "backlog", "first")
	fmt.Printf("from promote to the first confirm, with a million waiting messages: %.1f s\n", time.Since(began).Seconds())
}

// longestPause publishes at whichever broker serves, and returns the longest time between two confirms.
func longestPause(ctx context.Context, brokers ...*siteBroker) (longest time.Duration) {
	last := time.Now()
	for i := 0; base.Sleep(ctx, 50*time.Millisecond) == nil; i++ {
		publishUntilError(ctx, brokers[i%len(brokers)].url(), func() {
			longest, last = max(longest, time.Since(last)), time.Now()
		})
	}
	return max(longest, time.Since(last))
}

func publishUntilError(ctx context.Context, url string, confirmed func()) {
	connection, err := amqp091.Dial(url)
	if err != nil {
		return
	}
	defer connection.Close()
	channel, err := connection.Channel()
	if err != nil || channel.Confirm(false) != nil {
		return
	}
	for base.Sleep(ctx, 10*time.Millisecond) == nil {
		confirm, err := channel.PublishWithDeferredConfirm("", "backlog", false, false, amqp091.Publishing{})
		if err != nil || !confirm.Wait() {
			return
		}
		confirmed()
	}
}

// randomLines returns text that the line's compression can't shrink.
func randomLines(count, size int) io.Reader {
	var text bytes.Buffer
	for range count {
		for begin := text.Len(); text.Len()-begin < size; {
			text.WriteString(rand.Text())
		}
		text.WriteByte('\n')
	}
	return &text
}
