package queuegroup

import (
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// countedOrder counts the entries proposed to an in-memory log.
type countedOrder struct {
	raftgroup.Consensus
	proposed int
}

func (c *countedOrder) Propose(payload []byte) (uint64, error) {
	c.proposed++
	return c.Consensus.Propose(payload)
}

// With a commit delay, publishes wait until the last entry is as old as the delay. They don't
// wait if they fill a batch, or if a request depends on them.
func TestCommitDelayBatchesPublishes(t *testing.T) {
	const many = 64 // A batch of this size doesn't wait.
	var wakes []time.Duration
	u := newConfiguredLeader(t, raftgroup.Config{
		CommitDelay: time.Millisecond, AfterFunc: func(d time.Duration, _ func()) func() bool {
			wakes = append(wakes, d)
			return nil
		},
	}, "b1")
	u.clock = u.clock.Add(time.Second)
	u.run() // The queue is created.
	order := &countedOrder{Consensus: u.consensus}
	u.setConsensus(order)
	u.clock, wakes = u.clock.Add(time.Second), nil
	expect := func(what string, entries int, woken ...time.Duration) {
		t.Helper()
		u.run()
		if order.proposed != entries || !slices.Equal(wakes, woken) {
			t.Errorf("%s: got %d entries, want %d; got the timers %v, want %v", what, order.proposed, entries, wakes, woken)
		}
		order.proposed, wakes = 0, nil
	}
	u.publish(1)
	expect("first publish after idle time", 1)
	u.clock = u.clock.Add(400 * time.Microsecond)
	u.publish(2)
	expect("publish within the delay", 0, 600*time.Microsecond)
	u.clock = u.clock.Add(600 * time.Microsecond)
	u.Wake()
	expect("the delay has passed", 1)
	u.publish(many - 1)
	expect("the batch is not full", 0, time.Millisecond)
	u.publish(1)
	expect("the batch is full", 1)
	u.publish(1)
	u.After(func() {})
	expect("a request waits", 1)
	u.publish(1)
	u.SubmitInternal(&raftgroup.Submission{Ops: raftgroup.TakeOps()})
	expect("internal submission", 1)
	u.expectLeft(3+many+2, 0)
}

// Lingering acks (acks that wait to share an entry) delay neither a consumer's next message nor a
// client's request. A request sees the effect of the client's earlier acks.
func TestRequestsFlushLingeringAcks(t *testing.T) {
	for _, c := range []struct {
		name string
		ask  func(p *peerUnderTest)
	}{
		{"cancel", func(p *peerUnderTest) { p.Detach(1, func() {}) }},
		{"close", func(p *peerUnderTest) { p.CloseChannel(p.holder, func() {}) }},
		{"count", func(p *peerUnderTest) {
			p.Client.Call(groupmsg.Count{Queue: linkQueue}, func(*groupmsg.Reply) {})
		}},
		{"purge", func(p *peerUnderTest) {
			p.Client.Call(groupmsg.Purge{Queue: linkQueue}, func(*groupmsg.Reply) {})
		}},
		{"transfer", func(p *peerUnderTest) {
			p.Client.Call(groupmsg.Transfer{To: "b2"}, func(*groupmsg.Reply) {})
		}},
		{"resume", func(p *peerUnderTest) {
			p.resets()
			p.returns()
		}},
		{"broker lost", func(p *peerUnderTest) { p.leader.BrokerLost(p.name) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			u := newConfiguredLeader(t, raftgroup.Config{AckLinger: raftgroup.AckLinger}, "b1")
			p := u.peers[0]
			p.consume(1, prefetch(1))
			u.publish(2)
			p.expect("1")
			one := []entry.Range{{First: 1, Last: 1}}
			p.Submit(&gateway.Submission{
				Ops: queue.AppendSettle(raftgroup.TakeOps(), linkQueue, one), NoTimeout: true, MayLinger: true,
				Settlements: []groupmsg.Settlement{{Channel: p.holder, Queue: linkQueue, Ranges: one, Requeued: false}},
			})
			p.expect("2")
			if _, there := u.Replica.State.Message(linkQueue, 1); !there {
				t.Fatal("the ack was applied at once, want it to linger")
			}
			c.ask(p)
			u.run()
			if _, there := u.Replica.State.Message(linkQueue, 1); there {
				t.Error("the ack still lingers after the request, want it applied")
			}
		})
	}
}
