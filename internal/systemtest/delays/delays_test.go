package delays

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// spread returns a function that picks random times in a period.
func spread(from time.Time, period time.Duration) func() time.Time {
	return func() time.Time { return from.Add(rand.N(period)) }
}

// TestMeasureDelays runs its steps one after another, so that they don't disturb each other.
func TestMeasureDelays(t *testing.T) {
	systemtest.Suite(t)
	var readyBytes float64
	var readyRestart time.Duration
	perMessage := 10 * time.Microsecond // the time that loading takes; the first step measures it
	step(t, "ready messages", func(b *broker) {
		begin := time.Now()
		readyBytes, readyRestart = b.load("q", *messages, time.Now)
		perMessage = time.Since(begin) / time.Duration(*messages)
	})
	// afterLoading returns a time at which n messages are surely loaded.
	afterLoading := func(n int) time.Time { return time.Now().Add(2 * time.Duration(n) * perMessage) }

	var quiet time.Duration
	step(t, "no burst", func(b *broker) {
		period := min(*window/2, time.Minute) // A burst takes about as long, so rare stalls count alike.
		stop := b.others(period)
		<-time.After(period)
		quiet = stop()
	})
	step(t, "burst with a consumer", func(b *broker) {
		measureBurst(b, afterLoading(*burst), quiet, func(last time.Time) { b.drain("q", *burst, last) })
	})
	step(t, "burst without a consumer", func(b *broker) {
		measureBurst(b, afterLoading(*burst), quiet, func(last time.Time) { b.awaitReady("q", *burst, last) })
	})

	step(t, "delayed messages", func(b *broker) {
		first := afterLoading(*messages)
		bytes, restart := b.load("q", *messages, spread(first, *window))
		goal(b.t, bytes <= 60, "live heap: %.1f bytes for each of %d delayed messages (goal: at most 60); a ready one takes %.1f", bytes, *messages, readyBytes)
		goal(b.t, restart <= readyRestart, "restart: %v with delayed messages (goal: at most the %v with ready ones)", restart, readyRestart)
		expectLoadedBefore(b.t, first)
		stop := b.others(time.Until(first) + *window)
		late := b.drain("q", *messages, first.Add(*window))
		b.t.Logf("p99 of others' confirms: %v", stop())
		goal(b.t, len(late) == *messages && late.quantile(0.999) <= 100*time.Millisecond, "lateness of %d messages: p99.9 %v (goal: at most 100ms); median %v, p99 %v, worst %v",
			len(late), late.quantile(0.999), late.quantile(0.5), late.quantile(0.99), late.quantile(1))
	})
}

// measureBurst measures the other clients' confirms from the first due time until await returns.
// "quiet" is their p99 without a burst.
func measureBurst(b *broker, first time.Time, quiet time.Duration, await func(last time.Time)) {
	b.fill("q", *burst, spread(first, time.Second))
	expectLoadedBefore(b.t, first)
	<-time.After(time.Until(first) - 100*time.Millisecond) // The other clients need a moment to connect.
	stop := b.others(0)
	await(first.Add(time.Second))
	took := time.Since(first).Round(time.Millisecond)
	p99 := stop()
	goal(b.t, p99 <= 2*quiet, "p99 of others' confirms: %v in the %v of a burst of %d (goal: at most twice the %v without it)", p99, took, *burst, quiet)
}

func expectLoadedBefore(t *testing.T, first time.Time) {
	t.Helper()
	goal(t, time.Now().Before(first), "the messages were loaded %v before the first was due (goal: above 0)", time.Until(first).Round(time.Millisecond))
}
