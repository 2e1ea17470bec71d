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
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var outage = flag.Duration("outage", 10*time.Minute, "how long the measurement cuts the line between the sites")

func TestMeasureStandby(t *testing.T) {
	if !*measuresSpeed {
		t.Skip(`skipped: "make measure NAME=standby" runs this measurement`)
	}
	t.Run("load", measureStandbyLoad)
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

// typical runs that scenario at the active site. A rate of 0 means no limit.
func (s *twoSites) typical(what string, rate int, lasts time.Duration) {
	all := bench.Scenarios()
	scenario := all[slices.IndexFunc(all, func(s bench.Named) bool { return s.Name == "typical" })].Scenario
	scenario.WarmUp, scenario.Duration, scenario.Rate = 3*time.Second, lasts, float64(rate)
	var target bench.Target
	for _, b := range s.active {
		target.URLs, target.PIDs = append(target.URLs, b.url()), append(target.PIDs, b.process.Process.Pid)
	}
	ctx, stop := context.WithCancel(s.t.Context())
	lags := make(chan string, 1)
	go func() { lags <- s.watchLag(ctx) }()
	result, err := bench.Run(ctx, target, scenario)
	stop()
	testsupport.Must(s.t, err)
	fmt.Printf("%s: %.0f events/s, %v of the active site's CPU for each, confirm p50 %v, longest %v%s\n", what, result.Rate(),
		result.CPUPerMessage().Round(time.Microsecond), result.Confirm.P50.Round(100*time.Microsecond), result.Confirm.Max.Round(time.Millisecond), <-lags)
}

// watchLag describes the lag that the active site shows until ctx ends.
func (s *twoSites) watchLag(ctx context.Context) string {
	var lags []float64
	for base.Sleep(ctx, 700*time.Millisecond) == nil {
		if all, _ := s.active[0].standbys(); len(all) > 0 && all[0].Lag != nil {
			lags = append(lags, *all[0].Lag)
		}
	}
	if len(lags) == 0 {
		return ""
	}
	slices.Sort(lags)
	return fmt.Sprintf("; lag p50 %.1f s, longest %.1f s", lags[len(lags)/2], slices.Max(lags))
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
