package queuegroup

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/queue"
)

// newAbsenceTest returns a leader whose queue expires after 10 s. The leader has just given up the only consumer's broker.
func newAbsenceTest(t *testing.T) (u *leaderUnderTest, present, absent *peerUnderTest) {
	u, present, absent = newLeaderWithTwoPeers(t)
	u.setConsensus(&laterConsensus{Consensus: u.consensus, term: 1})
	settings := queue.Settings{Vhost: "/", Name: "q", UnusedFor: 10 * time.Second}
	present.submit(queue.AppendCreate(queue.AppendDelete(nil, linkQueue, false), linkQueue, settings))
	absent.consume(1)
	u.expectAfter(time.Hour, true)
	u.forget(absent, func() {})
	return u, present, absent
}

func TestAQueueExpiresLaterWhileABrokerIsAbsent(t *testing.T) {
	u, _, _ := newAbsenceTest(t)
	u.expectAfter(99*time.Second, true)
	u.expectAfter(time.Second, false)
}

func TestANewLeaderCountsOnTheConsumersOfAnAbsentBroker(t *testing.T) {
	u, present, _ := newAbsenceTest(t)
	u.expectAfter(time.Minute, true)
	u.leadsAnew("b1")
	present.SetLeader("leader", 2)
	u.expectAfter(99*time.Second, true)
	u.expectAfter(time.Second, false)
}

func TestAQueueExpiresAsUsualOnceNoBrokerIsAbsent(t *testing.T) {
	for name, end := range map[string]func(*leaderUnderTest, *peerUnderTest){
		"the broker has stopped": func(u *leaderUnderTest, _ *peerUnderTest) { u.broker.members = []string{"b1"} },
		"the broker returns without the consumer": func(_ *leaderUnderTest, p *peerUnderTest) {
			p.CloseChannel(p.holder, func() {})
			p.returns()
		},
	} {
		t.Run(name, func(t *testing.T) {
			u, _, absent := newAbsenceTest(t)
			u.expectAfter(20*time.Second, true)
			end(u, absent)
			u.expectAfter(10*time.Second, false)
		})
	}
}

func TestTheClientsOfARestartedBrokerGetTheWholeExpiry(t *testing.T) {
	u, _, absent := newAbsenceTest(t)
	u.expectAfter(9*time.Second, true)
	absent.CloseChannel(absent.holder, func() {})
	absent.returns()
	u.expectAfter(9*time.Second, true)
	u.expectAfter(time.Second, false)
}

func TestAQueueInMemoryKeepsItsAbsentConsumerWhenTheOtherLeaves(t *testing.T) {
	u, present, absent := newLeaderWithTwoPeers(t)
	present.consume(1)
	absent.consume(2)
	u.run()
	u.forget(absent, func() {})
	present.Detach(1, func() {})
	u.expectAfter(89*time.Second, true)
	early := u.broker.orphaned
	u.expectAfter(time.Second, true)
	if early != 0 || u.broker.orphaned != 1 {
		t.Errorf("the last consumer's end was reported %d times after 89 s, and %d times after 90 s; want 0 and 1", early, u.broker.orphaned)
	}
}
