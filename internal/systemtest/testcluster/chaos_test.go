package testcluster

import (
	"cmp"
	"context"
	"strconv"
	"testing"
	"time"
)

// TestRandomFaults injects a series of random faults. Most faults hit one broker and leave a
// majority running; some hit two brokers or all of them.
func TestRandomFaults(t *testing.T) {
	if *chaos == 0 {
		t.Skip("skipped: runs with -chaos DURATION (make suite NAME=chaos)")
	}
	r := start(t, *brokers, quorum("majority"), "--copies", strconv.Itoa(cmp.Or(*replicas, *brokers)))
	until := time.Now().Add(*chaos)
	for time.Now().Before(until) {
		r.wait(r.between(50*time.Millisecond, time.Second))
		switch n := r.random.IntN(20); {
		case n == 0:
			r.killAll()
		case n < 4:
			r.two()
		default:
			r.one()
		}
	}
	r.judge()
}

func (r *run) between(low, high time.Duration) time.Duration {
	return low + time.Duration(r.random.Int64N(int64(high-low)))
}

// one is the step that injects a random fault into one broker, for a random time.
func (r *run) one() {
	r.t.Helper()
	faults := []Fault{Killed, Killed, Paused, Paused, Partitioned, Unheard, Mute, Deaf, Stopped, Lost}
	lasts := r.between(0, 800*time.Millisecond)
	if r.random.IntN(2) == 0 {
		lasts = r.between(time.Second, 6*time.Second)
	}
	victim := r.leader()
	if r.random.IntN(2) == 0 {
		victim = r.cluster.Brokers[r.random.IntN(len(r.cluster.Brokers))]
	}
	r.play(faults[r.random.IntN(len(faults))], victim, lasts)
}

// two is the step that injects faults into two brokers, so that no majority is left for a while.
// Clients wait, and continue when the majority is back.
func (r *run) two() {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, 2*recoverTime)
	defer cancel()
	faults := []Fault{Killed, Paused, Partitioned, Unheard}
	order := r.random.Perm(len(r.cluster.Brokers))
	first, second := r.cluster.Brokers[order[0]], r.cluster.Brokers[order[1]]
	f, g := faults[r.random.IntN(len(faults))], faults[r.random.IntN(len(faults))]
	if g.Name == f.Name {
		g = Killed // With two network cuts, healing one would also heal the link between the two brokers.
	}
	r.must(f.Strike(ctx, r.cluster, first))
	r.wait(r.between(0, time.Second))
	r.must(g.Strike(ctx, r.cluster, second))
	// The third broker can't reach a majority, so it counts as unhealthy too.
	third := r.cluster.Brokers[order[2]]
	r.cluster.fault("left alone", third)
	r.wait(r.between(0, 2*time.Second))
	// A restarted broker may not become ready until the other faulty broker is back.
	mended := make(chan error, 1)
	go func() { mended <- g.Mend(ctx, r.cluster, second) }()
	r.wait(r.between(0, 500*time.Millisecond))
	r.must(f.Mend(ctx, r.cluster, first))
	r.must(<-mended)
	r.cluster.Ledger.healed(third.index)
	r.must(r.load.AwaitFlow(ctx, r.cluster.Timeline.now(), r.cluster.Brokers...))
	r.wait(settleTime)
}

func (r *run) must(err error) {
	r.t.Helper()
	if err != nil {
		r.fail(err)
	}
}
