package queuegroup

import (
	"errors"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	"github.com/mirrormq/mirrormq/queue"
)

const copyingEpoch, holdEpoch = 4, 5

// await runs the group's rounds until a call from another goroutine has returned.
func (u *leaderUnderTest) await(call func() error) error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	wait.For(u.t, "the group answers", func() bool {
		u.run()
		return len(result) > 0
	})
	return <-result
}

// handOver freezes the queue, and returns the leader of a group to which it is handed over.
func (u *leaderUnderTest) handOver() *leaderUnderTest {
	u.peers[0].submit(queue.AppendFreeze(nil, linkQueue, holdEpoch))
	ops := queue.AppendDelete(nil, linkQueue, false)
	u.State().Each(linkQueue, 0, func(m queue.Message) bool {
		ops = queue.AppendCopy(ops, linkQueue, copyingEpoch, m.ID, 0)
		return true
	})
	next := newLeaderUnderTest(u.t, "b1")
	next.Deaths.Worker = &deadLetterLog{}
	next.peers[0].submit(ops)
	testsupport.Must(u.t, u.await(func() (err error) {
		ops, err = u.Moves.HandOver(u.t.Context(), linkQueue, holdEpoch, copyingEpoch)
		return err
	}))
	next.peers[0].submit(ops)
	return next
}

func (u *leaderUnderTest) open(allReported bool) {
	var ops []byte
	testsupport.Must(u.t, u.await(func() (err error) {
		ops, err = u.Moves.Opening(u.t.Context(), linkQueue, holdEpoch, allReported, "")
		return err
	}))
	u.peers[0].submit(ops)
}

func TestAGroupDoesNotAnswerForAFrozenQueue(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	b1 := u.peers[0]
	var repeats []func()
	b1.AfterFunc = func(_ time.Duration, f func()) { repeats = append(repeats, f) }
	u.publish(2)
	b1.submit(queue.AppendFreeze(nil, linkQueue, holdEpoch))
	requests := []groupmsg.Body{
		groupmsg.Get{Channel: b1.holder, Queue: linkQueue}, groupmsg.Count{Queue: linkQueue}, groupmsg.Purge{Queue: linkQueue},
		groupmsg.Attach{Consumer: queue.Consumer{ID: 1, Channel: b1.holder, Queue: linkQueue}}, groupmsg.Delete{Queue: linkQueue},
	}
	answered := 0
	for _, m := range requests {
		b1.Call(m, func(*groupmsg.Reply) { answered++ })
	}
	u.expectLeft(2, 0)
	if answered > 0 {
		t.Errorf("BROKEN PROMISE: the group has answered %d requests for a frozen queue, want none", answered)
	}
	b1.submit(queue.AppendUnseal(nil, linkQueue, holdEpoch+1))
	for _, repeat := range repeats {
		repeat()
		u.run()
	}
	if answered != len(requests) {
		t.Errorf("the group has answered %d requests after the thaw, want %d", answered, len(requests))
	}
}

func TestOnlyTheQueueOfAHoldIsHandedOverOrOpened(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	u.peers[0].submit(queue.AppendUnseal(queue.AppendFreeze(nil, linkQueue, holdEpoch), linkQueue, holdEpoch+1))
	for _, epoch := range []uint64{holdEpoch, holdEpoch + 1} {
		err := u.await(func() error {
			_, err := u.Moves.HandOver(t.Context(), linkQueue, epoch, copyingEpoch)
			return err
		})
		testsupport.ExpectError(t, "the handover of a thawed queue", err, ErrOtherEpoch)
	}
	err := u.await(func() error {
		_, err := u.Moves.Opening(t.Context(), linkQueue, holdEpoch, true, "")
		return err
	})
	if !errors.Is(err, ErrOtherEpoch) {
		t.Errorf("the opening of a cancelled hold returned %v, want ErrOtherEpoch", err)
	}
}

func TestTheNewGroupRequeuesWhatNoBrokerHasReported(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	u.publish(3)
	u.peers[0].consume(1, prefetch(2))
	u.peers[0].expect("1 2")
	next := u.handOver()
	next.open(false)
	next.open(false) // A later leader repeats the step.
	next.peers[0].consume(1)
	next.peers[0].expect("1r 2r 3")
}

func TestOnlyOneGroupDeadLettersAMessageOfAMovingQueue(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	u.raiseFormatLevel(topology.FormatLevel)
	b1, worker := u.peers[0], &deadLetterLog{}
	u.Deaths.Worker = worker
	u.publish(2)
	b1.consume(1)
	b1.expect("1 2")
	reject := func(id entry.MessageID) {
		b1.DeadLetter(b1.holder, &topology.Queue{ID: linkQueue}, []entry.Range{{First: id, Last: id}}, func() {})
		u.run()
	}
	reject(1)
	next := u.handOver()
	reject(2)
	if len(worker.taken) != 1 {
		t.Errorf("BROKEN PROMISE: the old group has begun %d jobs, want only the one from before the freeze", len(worker.taken))
	}
	b1.submit(queue.AppendVacate(nil, linkQueue, holdEpoch))
	if u.Deaths.HasJobs(linkQueue) || b1.cancels > 0 {
		t.Errorf("the old group keeps jobs: %t, and has cancelled %d consumers; want neither", u.Deaths.HasJobs(linkQueue), b1.cancels)
	}
	next.open(true)
	if taken := next.Deaths.Worker.(*deadLetterLog).taken; len(taken) != 1 || entry.Count(taken[0].Ranges) != 1 {
		t.Errorf("the new group has begun %d jobs, want one for the logged death", len(taken))
	}
	next.peers[0].consume(1)
	next.peers[0].expect("2r")
}

func TestAMovedQueueCountsOnTheConsumersOfABrokerThatHasNotReported(t *testing.T) {
	for _, allReported := range []bool{false, true} {
		u := newLeaderUnderTest(t, "b1")
		u.peers[0].submit(queue.AppendConfigure(nil, linkQueue, queue.Settings{UnusedFor: 10 * time.Second}))
		next := u.handOver()
		next.expectAfter(time.Hour, true) // A frozen queue doesn't expire.
		next.open(allReported)
		next.expectAfter(9*time.Second, true)
		next.expectAfter(11*time.Second, !allReported)
		next.expectAfter(absenceGrace+10*time.Second, false)
	}
}

func TestACaptureLeavesAFrozenQueueOut(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	u.publish(2)
	u.peers[0].submit(queue.AppendFreeze(nil, linkQueue, holdEpoch))
	c, err := u.capture(groupmsg.BacklogPart{})
	testsupport.Must(t, err)
	if n := c.Messages(); n != 0 {
		t.Errorf("the capture has %d messages of a queue that another group has too, want none", n)
	}
}
