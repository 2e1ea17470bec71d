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

var firstMessage = []entry.Range{{First: 1, Last: 1}}

// giveBack submits an op that requeues the given messages.
func (p *peerUnderTest) giveBack(ops []byte, ranges []entry.Range, isPrompt bool) {
	p.Submit(&gateway.Submission{
		Ops: ops, NoTimeout: true,
		Settlements: []groupmsg.Settlement{{Channel: p.holder, Queue: linkQueue, Ranges: ranges, Requeued: true, IsPrompt: isPrompt}},
	})
}

func (p *peerUnderTest) requeuePromptly() {
	p.giveBack(queue.AppendRequeue(raftgroup.TakeOps(), linkQueue, firstMessage), firstMessage, true)
}

// newHolder returns a leader whose first peer has the only message.
func newHolder(t *testing.T) (u *leaderUnderTest, b1, b2 *peerUnderTest) {
	u, b1, b2 = newLeaderWithTwoPeers(t)
	b1.consume(1)
	u.publish(1)
	b1.expect("1")
	return u, b1, b2
}

func (u *leaderUnderTest) expectDeliveryCount(want uint32) {
	u.t.Helper()
	u.run()
	if m, _ := u.Replica.State.Message(linkQueue, 1); m.Deliveries != want {
		u.t.Errorf("the log has counted %d requeues, want %d", m.Deliveries, want)
	}
}

func TestAPromptRequeueIsDeliveredAndCountedBeforeItsCommit(t *testing.T) {
	u, b1, _ := newHolder(t)
	var counts []uint32
	b1.to.Deliver = func(deliveries []queue.Delivery, _ entry.GroupID, _ uint32) {
		b1.take(deliveries[0])
		counts = append(counts, deliveries[0].Deliveries)
	}
	for range 2 {
		order := u.makeStallable()
		order.stalled = true
		for range 2 {
			b1.requeuePromptly()
			b1.expect("1r")
		}
		order.stalled = false
		b1.expect("")
	}
	if want := []uint32{1, 2, 3, 4}; !slices.Equal(counts, want) {
		t.Errorf("the deliveries have the counts %v, want %v", counts, want)
	}
	u.expectDeliveryCount(4)
	u.expectLeft(0, 1)
}

func TestARequeueWaitsForItsCommitInAQueueThatJudgesIt(t *testing.T) {
	for name, settings := range map[string]queue.Settings{
		"delivery limit": {LimitsDeliveries: true, DeliveryLimit: 5},
		"length limit":   {LimitsLength: true, MaxLength: 5},
		"delayed retry":  {Retry: queue.Retry{AfterReturn: true, Min: time.Second, Max: time.Second}},
	} {
		t.Run(name, func(t *testing.T) {
			u, b1, _ := newHolder(t)
			b1.Submit(&gateway.Submission{Ops: queue.AppendConfigure(raftgroup.TakeOps(), linkQueue, settings)})
			u.run()
			order := u.makeStallable()
			order.stalled = true
			b1.requeuePromptly()
			b1.expect("")
			order.stalled = false
			b1.expect("1r")
		})
	}
}

func TestThePromptRequeuesOpDoesNotEndALaterRequeue(t *testing.T) {
	u, b1, b2 := newHolder(t)
	b2.consume(2, func(c *queue.Consumer) { c.Priority = -1 })
	u.run()
	order := &rationedConsensus{Consensus: u.consensus}
	u.setConsensus(order)
	b1.requeuePromptly()
	b1.expect("1r")
	padding := make([]byte, raftgroup.MaxBatchBytes) // It keeps the two requeues in separate entries.
	b1.Submit(&gateway.Submission{Ops: append(queue.AppendEnqueue(raftgroup.TakeOps(), []entry.QueueID{newQueue}, len(padding)), padding...)})
	b1.giveBack(queue.AppendReturnAfter(raftgroup.TakeOps(), linkQueue, queue.Failed, time.Hour, firstMessage), firstMessage, false)
	for range 3 {
		order.allowed = 1
		b2.expect("")
	}
	u.expectDeliveryCount(2)
	u.expectLeft(0, 0)
}

// rationedConsensus takes only the allowed number of proposals.
type rationedConsensus struct {
	raftgroup.Consensus
	allowed int
}

func (o *rationedConsensus) Propose(payload []byte) (uint64, error) {
	if o.allowed == 0 {
		return 0, raftgroup.ErrNotLeader
	}
	o.allowed--
	return o.Consensus.Propose(payload)
}

func TestAResubmittedRequeueLeavesTheNextDeliveryAlone(t *testing.T) {
	for _, c := range []struct {
		name                  string
		isNewLeader, isLost   bool
		wantBefore, wantAfter string
	}{
		{name: "a broken lane", wantBefore: "1r"},
		{name: "a broken lane that loses the delivery", isLost: true, wantAfter: "1r"},
		{name: "a new leader", isNewLeader: true, wantBefore: "1r"},
		{name: "a new leader after a lost delivery", isNewLeader: true, isLost: true, wantAfter: "1r"},
	} {
		t.Run(c.name, func(t *testing.T) {
			u, b1, _ := newHolder(t)
			order := u.makeStallable()
			u.setConsensus(&laterConsensus{Consensus: order, term: 1})
			order.stalled, b1.deaf = true, c.isLost
			b1.requeuePromptly()
			b1.expect(c.wantBefore)

			if c.isNewLeader {
				u.leadsAnew("b1")
				b1.deaf = false
				b1.SetLeader("leader", 2)
			} else {
				b1.resets()
				b1.returns()
			}
			u.run()
			order.stalled = false
			b1.expect(c.wantAfter)
			u.expectDeliveryCount(1)
			u.expectLeft(0, 1)

			b1.settle(true, 1)
			b1.expect("1r")
		})
	}
}
