package messaging

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// commitAck takes a message from group 1, lets the queue take some steps, and then commits the message's ack.
func commitAck(t *testing.T, steps ...topology.Home) *movingQueue {
	u := newMovingQueue(t)
	testsupport.Must(t, u.ch.EnableTransactions())
	testsupport.Must(t, u.ch.Consume(t.Context(), ConsumerSpec{Queue: "q", Tag: "c"}, func(string) {}))
	u.ch.Await()
	tag := u.deliver(1).Tag
	for _, to := range steps {
		u.step(to)
	}
	testsupport.Must(t, u.ch.Settle(tag, false, Acked))
	testsupport.Must(t, u.ch.Commit(t.Context(), func() { u.committed = true }))
	synctest.Wait()
	return u
}

// complete answers the only submission, which the given group must have, and returns its ops.
func (u *movingQueue) complete(g entry.GroupID, o raftgroup.Outcome) []byte {
	u.t.Helper()
	taken, others := u.groups[g].taken, u.groups[3-g].taken
	if len(taken) != 1 || len(others) > 0 || u.committed {
		u.t.Fatalf("group %d has %d submissions, and the other %d (committed: %t); want 1 and 0, and no answer yet",
			g, len(taken), len(others), u.committed)
	}
	u.groups[g].taken = nil
	taken[0].Done(o)
	synctest.Wait()
	return taken[0].Ops
}

func (u *movingQueue) expectEnd(committed bool) {
	u.t.Helper()
	if n := len(u.groups[1].taken) + len(u.groups[2].taken); n > 0 || u.committed != committed {
		u.t.Fatalf("got %d more submissions (committed: %t), want none (%t)", n, u.committed, committed)
	}
	u.ch.Await()
}

// A broker that is partitioned may know only the hold, while the queue has switched.
func TestAnAckFollowsItsQueueFromTheHoldOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := commitAck(t, topology.Home{Group: 1, Next: 2})
		u.complete(1, raftgroup.Outcome{Index: 1})
		got := u.complete(2, raftgroup.Outcome{Index: 1})
		if want := queue.AppendSettleRelocated(nil, 1, []entry.Range{{First: 1, Last: 1}}); !bytes.Equal(got, want) {
			t.Errorf("the new group gets the ops %x, want %x", got, want)
		}
		u.expectEnd(true)
	})
}

func TestAnAckStaysInItsGroupAfterACancelledMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := commitAck(t, topology.Home{Group: 1, Next: 2}, topology.Home{Group: 1})
		u.complete(1, raftgroup.Outcome{Index: 1})
		u.expectEnd(true)
	})
}

// The new group would drop the message, although the transaction's publishes may never be stored.
func TestTheAckOfAFailedCommitDoesNotFollowItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := commitAck(t, topology.Home{Group: 1, Next: 2}, topology.Home{Group: 2, Former: 1})
		u.complete(1, raftgroup.Outcome{Err: raftgroup.ErrPublishTimeout})
		u.expectEnd(false)
	})
}
