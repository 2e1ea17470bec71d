package queuegroup

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/bounds"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// boundUnderTest is a queue with a bound of 1 MiB, and with a consumer.
type boundUnderTest struct {
	*leaderUnderTest
	isLow    bool
	isHeldUp bool
	timers   []func()
	reported []uint64 // the numbers of messages
}

func newBoundUnderTest(t *testing.T) *boundUnderTest {
	u := new(boundUnderTest)
	later := func(_ time.Duration, f func()) (stop func() bool) {
		u.timers = append(u.timers, f)
		return func() bool { return false }
	}
	u.leaderUnderTest = newConfiguredLeader(t, raftgroup.Config{AfterFunc: later}, "b1")
	u.Bounds.Watch(linkQueue, bounds.Bound{
		Bytes:         1 << 20,
		IsLowOnMemory: func() bool { return u.isLow },
		IsHeldUp:      func() bool { return u.isHeldUp },
		Exceeded:      func(_ []entry.QueueID, messages uint64, _ int64) { u.reported = append(u.reported, messages) },
	})
	u.peers[0].consume(1)
	return u
}

func (u *boundUnderTest) publishBytes(messages, size int) {
	for range messages {
		ops := queueargs.AppendPublish(raftgroup.TakeOps(), []entry.QueueID{linkQueue}, nil, nil, []byte{0, 0}, size)
		u.peers[0].Submit(&gateway.Submission{Ops: append(ops, make([]byte, size)...)})
		u.run()
	}
}

func (u *boundUnderTest) look(times int) {
	for range times {
		due := u.timers
		u.timers = nil
		for _, f := range due {
			f()
		}
		u.run()
	}
}

func (u *boundUnderTest) expectReports(want int, when string) {
	u.t.Helper()
	if len(u.reported) != want {
		u.t.Fatalf("%s, the group has reported %v, want %d reports", when, u.reported, want)
	}
}

func TestABoundAlwaysHasRoomForTwoMessages(t *testing.T) {
	u := newBoundUnderTest(t)
	u.publishBytes(2, 2<<20)
	u.expectReports(0, "after two large messages")
	u.publishBytes(2, 1)
	u.expectReports(1, "after two more")
}

func TestDuringAnAlarmAStuckQueueExceedsItsBound(t *testing.T) {
	u := newBoundUnderTest(t)
	u.publishBytes(8, 100_000)
	u.look(2 * bounds.StuckLooks)
	u.expectReports(0, "without an alarm")
	u.isLow = true
	for id := range entry.MessageID(3) {
		u.peers[0].settle(false, id+1)
		u.run()
		u.look(bounds.StuckLooks - 1)
	}
	u.expectReports(0, "while the consumer acks")
	u.look(1)
	u.expectReports(1, "after it has stopped")
}

func TestAnAlarmSparesAStuckQueueThatHoldsLittle(t *testing.T) {
	u := newBoundUnderTest(t)
	u.isLow = true
	u.publishBytes(2, 100_000)
	u.look(2 * bounds.StuckLooks)
	u.expectReports(0, "with 200,000 bytes")
}

func TestASubscriberThatTheBrokerHoldsUpIsNotStuck(t *testing.T) {
	u := newBoundUnderTest(t)
	u.isLow, u.isHeldUp = true, true
	u.publishBytes(8, 100_000)
	u.look(2 * bounds.StuckLooks)
	u.isHeldUp = false
	u.look(bounds.StuckLooks - 1)
	u.expectReports(0, "soon after its deliveries go on")
	u.look(1)
	u.expectReports(1, "after it has had its time")
}
