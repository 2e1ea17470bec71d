package testcluster

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// confirmsCease is how long a leader may still send confirms after it is partitioned.
const confirmsCease = 2 * time.Second

func TestALeaderIsKilled(t *testing.T) {
	r := start(t, 3, quorum("majority"))
	for range times(1, 10) {
		r.play(Killed, r.leader(), 1500*time.Millisecond)
	}
	r.judge()
}

func TestPausedLeaderStepsDownOnResume(t *testing.T) {
	r := start(t, 3, quorum("majority"))
	lasts := 3 * time.Second
	if *long {
		lasts = 25 * time.Second
	}
	for range times(1, 4) {
		r.play(Paused, r.leader(), lasts)
	}
	r.judge()
}

func TestALeaderIsPartitionedFromItsMirrorsButNotFromItsClients(t *testing.T) {
	for _, f := range choose(1, []Fault{Unheard, Partitioned, Mute, Deaf}) {
		t.Run(f.Name, func(t *testing.T) {
			r := start(t, 3, quorum("majority"))
			for range times(1, 5) {
				r.partitionedLeader(f)
			}
			r.judge()
		})
	}
}

// partitionedLeader cuts the leader off, and repairs the fault only when the leader has stopped confirming
// while the other brokers go on. With -long, the leader must stop within confirmsCease.
func (r *run) partitionedLeader(f Fault) {
	r.t.Helper()
	leader, mend := r.leader(), f.Mend
	f.Mend = func(ctx context.Context, c *Cluster, b *Broker) error {
		r.until(b.Name+" stops confirming", func() bool { return r.load.LastConfirm(c.Mirrors(b)[0])-r.load.LastConfirm(b) > confirmsCease })
		return mend(ctx, c, b)
	}
	if o := r.play(f, leader, 4*time.Second); *long && o.LastConfirm > confirmsCease {
		r.fail(fmt.Errorf("%s still sent a confirm %v after it was %s", leader.Name, o.LastConfirm, f.Name))
	}
}

func TestAMirrorIsKilledOrPaused(t *testing.T) {
	r := start(t, 3, quorum("majority"))
	for range times(1, 5) {
		r.play(Killed, r.mirror(), 1500*time.Millisecond)
		r.pauseMirror()
		if *long {
			r.play(Partitioned, r.mirror(), 3*time.Second)
			r.play(Unheard, r.mirror(), 5*time.Second)
		}
	}
	r.judge()
}

// pauseMirror pauses a mirror until other consumers get its messages. On a busy machine the leader waits
// longer, so a pause of a fixed length would leave no stale deliveries.
func (r *run) pauseMirror() {
	r.t.Helper()
	f, flagged := Paused, r.cluster.Ledger.counts().Flagged
	f.Mend = func(ctx context.Context, c *Cluster, b *Broker) error {
		r.until("others get the messages of "+b.Name, func() bool { return c.Ledger.counts().Flagged > flagged })
		return Paused.Mend(ctx, c, b)
	}
	r.play(f, r.mirror(), 1500*time.Millisecond)
}

func TestALeaderStopsAsPlanned(t *testing.T) {
	r := start(t, 3, quorum("majority"))
	for range times(1, 10) {
		r.play(Stopped, r.leader(), 1500*time.Millisecond)
	}
	r.judge()
}

func TestAllBrokersAreKilledAtOnce(t *testing.T) {
	r := start(t, 3, quorum("majority"))
	for range *rounds {
		r.wait(time.Duration(300+r.random.IntN(1000)) * time.Millisecond)
		r.killAll()
	}
	r.judge()
}

// killAll kills all brokers at once, starts them again, and waits for the clients.
func (r *run) killAll() {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, recoverTime)
	defer cancel()
	c := r.cluster
	c.Kill(c.Brokers...)
	r.must(c.Restart(ctx, c.Brokers...))
	r.must(r.load.AwaitFlow(ctx, c.Timeline.now(), c.Brokers...))
}

// With an ack quorum of 2 of 5, a confirmed message may be on only one mirror. That mirror must
// become the leader.
func TestTheOneMirrorWithAllMessagesIsPromoted(t *testing.T) {
	onlyLong(t)
	r := start(t, 5, quorum(2))
	seen := 0
	for range times(1, 20) {
		seen += r.promoted(Killed, r.leader(), time.Second)
	}
	r.judge()
	if seen == 0 {
		t.Fatal("no promotion was checked, because each killed broker had already lost its leadership; want at least one promotion")
	}
}

// promoted injects a fault that deposes a leader, and checks that each successor had the highest
// log position among the healthy brokers. It returns the number of promotions that it checked.
func (r *run) promoted(f Fault, leader *Broker, lasts time.Duration) int {
	r.t.Helper()
	living := r.cluster.Mirrors(leader)
	before := r.history(living[0])
	var q queueView
	r.until("a healthy broker reports the queue's status", func() (known bool) {
		var err error
		q, err = living[0].queue(r.ctx, r.load.config.Queue)
		return err == nil
	})
	r.play(f, leader, lasts)
	after := r.history(living[0])
	n := 0
	for _, p := range after[:len(after)-len(before)] {
		if p.Group != q.Group || p.From != leader.Name || p.Reason == "balanced" {
			continue // The fault's target was no longer the leader when the fault struck, or it leads again.
		}
		r.t.Log(&p)
		r.must(p.check(living))
		n++
	}
	return n
}

// history returns the leader changes that a broker has seen.
func (r *run) history(b *Broker) (seen []Promotion) {
	r.t.Helper()
	r.until(b.Name+" reports its leader changes", func() bool {
		var err error
		seen, err = b.Promotions(r.ctx)
		return err == nil
	})
	return seen
}

// onlyLong skips a test that is too slow for the gate, unless -long is set.
func onlyLong(t *testing.T) {
	t.Helper()
	if !*long {
		t.Skip("skipped: runs with -long (make suite NAME=faults)")
	}
}

// times returns the number of repetitions: full with -long, and short otherwise.
func times(short, full int) int {
	if *long {
		return full
	}
	return short
}

// choose returns the first n faults, or all of them with -long.
func choose(n int, faults []Fault) []Fault {
	if *long {
		return faults
	}
	return faults[:n]
}

// With the ack quorum "leader", one replica is enough for a confirm. But a leader that can't reach a
// majority must stop confirming, since another broker may lead by then. Messages that the old leader
// confirmed before it stopped may be lost, so this test does not run the ledger's checks.
func TestALeaderThatIsPartitionedDoesNotConfirmAlone(t *testing.T) {
	for _, f := range choose(1, []Fault{Partitioned, Unheard, Mute, Deaf}) {
		t.Run(f.Name, func(t *testing.T) {
			start(t, 3, quorum("leader")).partitionedLeader(f)
		})
	}
}
