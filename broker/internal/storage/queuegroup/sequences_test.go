package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

func TestTheLeaderCountsTheNumbersThatAreNotAppliedYet(t *testing.T) {
	u, b1, resume := newLeaseTest(t, plainQueue)
	number := func(producer string, n uint64) []byte {
		return queue.AppendProducerSequence(nil, "/", "guest", []byte(producer), n)
	}
	expect := func(when, producer string, n uint64, want bool) {
		t.Helper()
		m := &groupmsg.Submit{IsWeak: true}
		m.Ops = queueargs.AppendPublish(number(producer, n), []entry.QueueID{newQueue}, nil, nil, []byte{0, 0}, 0)
		u.sequences.note(m)
		if got := u.MayRefuse(m.Ops); got != want {
			t.Errorf("BROKEN PROMISE: %s, MayRefuse of the number %d is %t, want %t", when, n, got, want)
		}
	}
	b1.send(1, number("early", queue.ProducerWindow+1)...)
	u.run()
	expect("behind a submission from before the watch", "early", 1, true)
	resume()
	u.run()
	expect("once that is applied", "early", 1, true)
	expect("once that is applied", "early", 2, false)

	u.consensus.(*stalledConsensus).stalled = true
	b1.send(1, number("late", queue.ProducerWindow+1)...)
	u.run()
	expect("behind a submission that needs a majority", "late", 1, true)
	expect("behind a submission that needs a majority", "late", 2, false)
}
