package queuegroup

import (
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/oldmove"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

func (p *peerUnderTest) expectDeletion(c conditions, want error) {
	p.leader.t.Helper()
	answers := p.asksToDelete(c)
	p.leader.run()
	if !slices.Equal(*answers, []error{want}) {
		p.leader.t.Fatalf("the deletion with %+v returned %v, want %v", c, *answers, want)
	}
}

// Regression: a request that came late took the messages that the new group had yet to get.
func TestASealedQueueRefusesEachCondition(t *testing.T) {
	_, b1, _ := newLeaderWithTwoPeers(t)
	b1.submit(oldmove.AppendSeal(nil, linkQueue, 5))
	b1.expectDeletion(conditions{ifUnused: true}, groupmsg.ErrInUse)
	b1.expectDeletion(conditions{ifEmpty: true}, groupmsg.ErrNotEmpty)
	b1.submit(queue.AppendUnseal(nil, linkQueue, 6))
	b1.expectDeletion(conditions{ifUnused: true, ifEmpty: true}, nil)
}

// A broker of release 0.7.0 may report a no-ack message as written only after its client has asked for the deletion.
func TestUnackedMessagesForbidADeletionOnceAllBrokersAreUpgraded(t *testing.T) {
	for level, want := range map[uint64]error{topology.UnackedLevel - 1: nil, topology.UnackedLevel: groupmsg.ErrNotEmpty} {
		u, b1, b2 := newLeaderWithTwoPeers(t)
		u.raiseFormatLevel(level)
		u.publish(1)
		b2.consume(2)
		u.run()
		b1.expectDeletion(conditions{ifEmpty: true}, want)
	}
}

// Regression: the queue ended with its messages under the connected consumer of a paused broker.
func TestIfUnusedCountsOnTheConsumerOfAnAbsentBroker(t *testing.T) {
	for name, lose := range absences {
		t.Run(name, func(t *testing.T) {
			u, b1, b2 := newLeaderWithTwoPeers(t)
			u.setConsensus(&laterConsensus{Consensus: u.consensus, term: 1})
			b2.consume(2)
			u.run()
			lose(u, b1, b2)
			u.expectAfter(absenceGrace-time.Second, true)
			b1.expectDeletion(conditions{ifUnused: true}, groupmsg.ErrInUse)
			u.expectAfter(time.Second, true)
			b1.expectDeletion(conditions{ifUnused: true}, nil)
		})
	}
}

func TestIfUnusedIgnoresAnAbsentBrokerWithoutAConsumer(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	u.forget(b2, func() {})
	b1.expectDeletion(conditions{ifUnused: true}, nil)
}

func TestIfUnusedSucceedsOnceABrokerIsBackWithoutItsConsumer(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b2.consume(2)
	u.run()
	u.forget(b2, func() {})
	b2.CloseChannel(b2.holder, func() {})
	b2.returns()
	b1.expectDeletion(conditions{ifUnused: true}, nil)
}

// Regression: the time counted only for a consumer that the same leader had given up.
func TestAReportedConsumerMayStillBeLostWithItsBroker(t *testing.T) {
	for name, report := range map[string]func(u *leaderUnderTest, b1, b2 *peerUnderTest){
		"the leader has kept it": func(_ *leaderUnderTest, _, b2 *peerUnderTest) {
			b2.resets()
			b2.returns()
		},
		"the leader changes after the return": func(u *leaderUnderTest, b1, b2 *peerUnderTest) {
			u.forget(b2, func() {})
			b2.returns()
			u.leadsAnew("b1", "b2")
			b1.SetLeader("leader", 2)
			b2.SetLeader("leader", 2)
		},
	} {
		for _, after := range []time.Duration{resumeGrace - time.Second, resumeGrace} {
			t.Run(name+"/"+after.String(), func(t *testing.T) {
				u, b1, b2 := newAutoDeleteTest(t)
				b2.consume(2)
				u.run()
				report(u, b1, b2)
				u.expectAfter(after, true)
				b2.CloseChannel(b2.holder, func() {})
				if after < resumeGrace {
					u.expectWait()
				} else {
					u.expectAfter(0, false)
				}
			})
		}
	}
}
