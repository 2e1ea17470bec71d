package queuegroup

import (
	"errors"
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Regression: a partitioned leader reported a queue as missing, although the new leader had created the
// queue and the client's broker knew of it.
func TestOnlyConfirmedLeaderReportsMissingQueue(t *testing.T) {
	consume := func(p *peerUnderTest) (answers *[]error) {
		answers = new([]error)
		c := queue.Consumer{ID: 1, Channel: p.holder, Queue: newQueue, MaxUnwritten: 10}
		p.Attach(c, &p.to, func(err error) { *answers = append(*answers, err) })
		p.leader.run()
		return answers
	}
	expect := func(t *testing.T, got []error, want ...error) {
		t.Helper()
		if len(got) != len(want) || (len(got) > 0 && !errors.Is(got[0], want[0])) {
			t.Errorf("the replies are %v, want %v", got, want)
		}
	}
	begin := func(t *testing.T) (*leaderUnderTest, *deposedConsensus, *peerUnderTest) {
		u := newLeaderUnderTest(t, "b1", "b2")
		order := &deposedConsensus{stalledConsensus: stalledConsensus{Consensus: u.consensus, stalled: true}}
		u.setConsensus(order)
		return u, order, u.peers[1]
	}
	t.Run("the queue is created", func(t *testing.T) {
		u, order, b2 := begin(t)
		u.peers[0].Submit(&gateway.Submission{Ops: create(newQueue)})
		answers := consume(b2)
		expect(t, *answers)
		order.stalled = false
		u.Wake()
		u.run()
		expect(t, *answers, nil)
		if n := u.Replica.Dispatcher.Consumers(newQueue); n != 1 {
			t.Errorf("the queue has %d consumers, want 1", n)
		}
	})
	t.Run("the queue does not exist", func(t *testing.T) {
		u, order, b2 := begin(t)
		answers := consume(b2)
		expect(t, *answers)
		order.stalled = false
		u.Wake()
		u.run()
		expect(t, *answers, queue.ErrNoQueue)
	})
	t.Run("the leader is deposed", func(t *testing.T) {
		u, order, b2 := begin(t)
		answers := consume(b2)
		order.deposed = true
		u.Wake()
		u.run()
		expect(t, *answers)
		order.deposed, order.stalled = false, false // From here on, this Group value stands for the next leader.
		u.Wake()
		u.run()
		u.peers[0].Submit(&gateway.Submission{Ops: create(newQueue)})
		u.peers[0].LaneRestored("leader")
		u.run()
		b2.LaneRestored("leader")
		u.run()
		expect(t, *answers, nil)
	})
	t.Run("the link breaks", func(t *testing.T) {
		u, order, b2 := begin(t)
		answers := consume(b2)
		b2.resets()
		u.peers[0].Submit(&gateway.Submission{Ops: create(newQueue)})
		order.stalled = false
		u.Wake()
		u.run()
		expect(t, *answers)
		b2.returns()
		expect(t, *answers, nil)
	})
	t.Run("the channel is closed", func(t *testing.T) {
		u, order, b2 := begin(t)
		u.peers[0].Submit(&gateway.Submission{Ops: create(newQueue)})
		answers := consume(b2)
		b2.CloseChannel(b2.holder, func() {})
		order.stalled = false
		u.Wake()
		u.run()
		if n := u.Replica.Dispatcher.Consumers(newQueue); n != 0 || len(*answers) != 1 {
			t.Errorf("got %d consumers and the replies %v, want no consumer and one reply", n, *answers)
		}
	})
}

// A partitioned leader must not report a queue's state; only a confirmed leader may. The rule applies
// to the "empty" and "unused" checks of a delete, to the counts that a declare returns, and to
// basic.get-empty.
func TestOnlyConfirmedLeaderReportsQueueState(t *testing.T) {
	begin := func(t *testing.T) (u *leaderUnderTest, order *deposedConsensus, told func(want string)) {
		u = newLeaderUnderTest(t, "b1", "b2")
		order = &deposedConsensus{stalledConsensus: stalledConsensus{Consensus: u.consensus, stalled: true}}
		u.setConsensus(order)
		b2 := u.peers[1]
		for name, ask := range map[string]groupmsg.Body{"now": groupmsg.CountNow{Queues: []entry.QueueID{linkQueue}}, "ready": groupmsg.Count{Queue: linkQueue}} {
			b2.Client.Call(ask, func(m *groupmsg.Reply) {
				var counts [1]groupmsg.QueueCounts
				if err := m.Counts(counts[:]); err != nil {
					t.Error(err)
				}
				b2.got = append(b2.got, fmt.Sprint(name, " ", counts[0].Ready))
			})
			u.run()
		}
		b2.ask()
		return u, order, b2.expect
	}
	t.Run("the leader stays in charge", func(t *testing.T) {
		u, order, told := begin(t)
		told("now 0")
		order.stalled = false
		u.Wake()
		told("ready 0 empty")
	})
	t.Run("the leader is deposed", func(t *testing.T) {
		u, order, told := begin(t)
		told("now 0")
		order.deposed = true
		u.Wake()
		told("")
		order.deposed, order.stalled = false, false // From here on, this Group value stands for the next leader.
		u.Wake()
		u.run()
		u.peers[0].LaneRestored("leader")
		u.publish(1)
		u.peers[1].LaneRestored("leader")
		told("ready 1 1")
	})
	t.Run("a proposal is pending", func(t *testing.T) {
		u, order, told := begin(t)
		u.publish(1)
		order.stalled = false
		u.Wake()
		told("now 0 ready 1 1")
	})
}
