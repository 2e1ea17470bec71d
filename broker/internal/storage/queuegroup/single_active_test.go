package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Regression: a leader dropped the session of the active consumer's broker, and a second consumer
// took over. Then the leader was lost. Under the next leader the first consumer became active
// again, so both consumers were active.
func TestPromotedConsumerStaysActiveAfterLeaderChange(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	order := &deposedConsensus{stalledConsensus: stalledConsensus{Consensus: u.consensus}}
	u.setConsensus(order)
	b1.Submit(&gateway.Submission{Ops: queue.AppendCreate(raftgroup.TakeOps(), newQueue, queue.Settings{Vhost: "/", Name: "new", SingleActive: true})})
	u.run()
	publish := func() {
		b1.Submit(&gateway.Submission{Ops: append(queueargs.AppendPublish(raftgroup.TakeOps(), []entry.QueueID{newQueue}, nil, nil, []byte{0, 0}, 1), 'x')})
		u.run()
	}
	of := func(c *queue.Consumer) { c.Queue = newQueue }
	b1.consume(1, of)
	u.run()
	b2.consume(2, of)
	publish()
	b1.expect("1")
	u.forget(b1, func() {})
	b2.expect("1r")

	order.deposed = true
	u.Wake()
	u.run()
	u.broker.living = []string{"b1", "b2"}
	order.deposed = false // The same group now acts as the next leader.
	u.Wake()
	u.run()
	b1.LaneRestored("leader")
	b2.LaneRestored("leader")
	u.run()
	publish()
	b1.expect("")
	b2.expect("2")
}

// The former consumer's broker may still hold deliveries that it has not written to the socket.
func TestADismissedActiveConsumerGetsNoMessageBack(t *testing.T) {
	t.Run("its broker is lost", func(t *testing.T) {
		expectNoMessageBack(t, func(u *leaderUnderTest, _, b2 *peerUnderTest) { u.BrokerLost(b2.name) })
	})
	t.Run("its broker misses an election", func(t *testing.T) {
		expectNoMessageBack(t, func(u *leaderUnderTest, b1, b2 *peerUnderTest) {
			u.leadsAnew("b1")
			b1.SetLeader("leader", 2)
			b2.mute = true
			b2.SetLeader("leader", 2)
			b2.resets()
		})
	})
}

func expectNoMessageBack(t *testing.T, dismiss func(u *leaderUnderTest, b1, b2 *peerUnderTest)) {
	const single = linkQueue + 1
	u, b1, b2 := newLeaderWithTwoPeers(t)
	u.setConsensus(&laterConsensus{Consensus: u.consensus, term: 1})
	b1.Submit(&gateway.Submission{Ops: queue.AppendCreate(raftgroup.TakeOps(), single, queue.Settings{Vhost: "/", Name: "single", SingleActive: true})})
	u.run()
	from := func(c *queue.Consumer) { c.Queue = single }
	b2.consume(2, from)
	b1.consume(1, from, prefetch(1))
	for range 2 {
		b1.Submit(&gateway.Submission{Ops: append(queueargs.AppendPublish(raftgroup.TakeOps(), []entry.QueueID{single}, nil, nil, []byte{0, 0}, 1), 'x')})
	}
	b2.expect("1 2")
	b2.resets()
	dismiss(u, b1, b2)
	b1.expect("1r")
	b2.returns()
	if held := b2.Unacked(b2.holder, single); !held.Empty() {
		t.Errorf("the former consumer keeps the messages %v, want none", held.Ranges())
	}
}
