package gateway

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Regression test: if the broker that held the only replica of a group was lost, requests to the group
// blocked until that broker came back.
func TestRequestsToAGroupThatWasGivenUpDoNotBlock(t *testing.T) {
	u := newClientUnderTest(t, 1)
	there := u.Remote
	away := link(func(groupmsg.Message) bool { return false })
	u.ledBy("b2", 1)
	to := &Receiver{Cancelled: func(_ queue.ConsumerID, unseen bool) {
		u.told = append(u.told, fmt.Sprint("cancelled, unseen: ", unseen))
	}}
	u.Attach(queue.Consumer{ID: 1, Channel: 1, Queue: 5}, to, func(error) {})
	u.hearReply("b2", 1, 1, groupmsg.NewReply(nil))
	u.MarkGone() // This has no effect: the broker is still connected.
	u.EndGone()
	if u.IsGone() {
		t.Error("IsGone is true for a group that has a leader")
	}
	u.Remote = away
	u.LaneBroken("b2")

	ask := func(round string) {
		tell := func(what string) func() { return func() { u.told = append(u.told, what) } }
		expect := func(what string, want error) func(error) {
			return func(err error) {
				if !errors.Is(err, want) {
					t.Errorf("%s MarkGone: %s returned %v, want %v", round, what, err, want)
				}
				tell(what)()
			}
		}
		u.hand("publish", replicate.QuorumMajority)
		u.Attach(queue.Consumer{ID: 2, Channel: 1, Queue: 5}, to, expect("consume", queue.ErrNoQueue))
		u.Get(5, 1, false, func(r GetReply) { expect("get", queue.ErrNoQueue)(r.Err) })
		u.DeadLetter(1, &topology.Queue{ID: 5}, nil, tell("dead letters"))
		u.Detach(9, tell("cancel"))
		u.expect(nil)
	}
	ask("before")
	u.Tick() // A detach doesn't wait for an unreachable leader.
	u.expect(nil, "cancel")
	u.MarkGone()
	u.EndGone()
	u.expect(nil, "publish", "consume", "get", "dead letters", "cancelled, unseen: true")
	ask("after")
	u.Tick()
	u.expect(nil, "cancel", "publish", "consume", "get", "dead letters")

	answered := make(chan error, 3)
	go func() {
		_, err := u.Requests.Purge(t.Context(), 5)
		answered <- err
		_, err = u.Requests.Count(t.Context(), 5)
		answered <- err
		_, err = u.Requests.Delete(t.Context(), 5, true, true)
		answered <- err
	}()
	for _, want := range []error{queue.ErrNoQueue, queue.ErrNoQueue, nil} {
		for len(answered) == 0 {
			u.Tick()
		}
		testsupport.ExpectError(t, "the call", <-answered, want)
	}

	u.Remote = there
	u.LaneRestored("b2")
	u.hand("again", replicate.QuorumMajority)
	if u.IsGone() || len(u.sent) != 1 {
		t.Errorf("with the broker back, IsGone returns %v, and the client sent %v; want false and one submission", u.IsGone(), u.sent)
	}
}

// Regression test: a broker restarted before its group was given up, and the loss of its queues passed for a deletion.
func TestACancelTellsWhetherTheConsumerWasAttached(t *testing.T) {
	u := newClientUnderTest(t, 1)
	u.ledBy("b2", 1)
	to := &Receiver{Cancelled: func(id queue.ConsumerID, unseen bool) { u.told = append(u.told, fmt.Sprint(id, " unseen: ", unseen)) }}
	receive := func(b groupmsg.Body, call uint64) {
		u.Receive("b2", groupmsg.Message{Term: 1, Call: call, Body: b})
	}
	for id := queue.ConsumerID(1); id <= 3; id++ {
		u.Attach(queue.Consumer{ID: id, Channel: 1, Queue: 5}, to, func(error) {})
		receive(groupmsg.Attached{Consumer: id}.Reply(), uint64(id))
	}
	receive(groupmsg.Cancelled{Consumer: 1}, 0)
	u.LaneBroken("b2")
	u.ledBy("b2", 1)
	receive(groupmsg.Cancelled{Consumer: 2}, 0)
	receive(groupmsg.Attached{Consumer: 3}.Reply(), 0)
	receive(groupmsg.Cancelled{Consumer: 3}, 0)
	u.expect(nil, "1 unseen: false", "2 unseen: true", "3 unseen: false")
}

// Regression test: the next leader applied a submission although the submitter had stopped waiting.
func TestWithdrawnSubmissionIsNotSentToTheNextLeader(t *testing.T) {
	u := newClientUnderTest(t, 3)
	ended, end := context.WithCancel(t.Context())
	end()
	_, err := u.SubmitAndWait(ended, []byte("late"))
	testsupport.ExpectError(t, "SubmitAndWait", err, context.Canceled)
	u.hand("kept", replicate.QuorumMajority)
	u.ledBy("b2", 1)
	u.expect([]uint64{2})
}

func TestASubmissionToARevivedGroupWaitsForItsBroker(t *testing.T) {
	u := newClientUnderTest(t, 1)
	u.MarkGone()
	if !u.Revive() || u.Revive() {
		t.Error("want only the first Revive to find the group gone")
	}
	u.hand("publish", replicate.QuorumMajority)
	u.Tick()
	u.expect(nil)
	u.ledBy("b2", 1)
	u.expect([]uint64{1})
}
