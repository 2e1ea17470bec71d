package queuegroup

import (
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

func TestAGroupSleepsUntilItsDelayedMessageIsDue(t *testing.T) {
	const delay, shortly = time.Hour, 30 * time.Millisecond
	var timers []time.Duration
	u := newConfiguredLeader(t, raftgroup.Config{AfterFunc: func(d time.Duration, _ func()) func() bool {
		timers = append(timers, d)
		return nil
	}}, "b1")
	client, due := u.peers[0], u.clock.Add(delay)
	client.consume(1)
	before := u.Delays.InUse()
	ops := queue.AppendDelay(raftgroup.TakeOps(), queue.Delay{For: delay})
	client.Submit(&gateway.Submission{Ops: queueargs.AppendPublish(ops, []entry.QueueID{linkQueue}, nil, nil, []byte{0, 0}, 0)})
	for range 20 {
		client.expect("")
		u.clock = u.clock.Add(raftgroup.TickInterval)
		u.Loop.Tick()
	}
	if next, _ := u.Group.NextDue(); !u.Quiescent() || !next.Equal(due) || len(timers) > 0 {
		t.Fatalf("quiescent: %v until %v, with the timers %v; want quiescent until %v, without timers", u.Quiescent(), next, timers, due)
	}
	if before || !u.Delays.InUse() {
		t.Errorf("the group uses delays: %v before the publish and %v after it, want false and true", before, u.Delays.InUse())
	}

	u.clock = due.Add(-shortly)
	u.Loop.Tick()
	client.expect("")
	client.expect("")
	if u.Quiescent() || !slices.Equal(timers, []time.Duration{shortly}) {
		t.Errorf("quiescent: %v, with the timers %v; want an awake group with one timer of %v", u.Quiescent(), timers, shortly)
	}
	u.clock = due
	client.expect("1")
}
