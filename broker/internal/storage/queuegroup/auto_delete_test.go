package queuegroup

import (
	"bytes"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// newAutoDeleteTest returns a leader whose queue is auto-delete, and has three messages.
func newAutoDeleteTest(t *testing.T) (u *leaderUnderTest, b1, b2 *peerUnderTest) {
	u, b1, b2 = newLeaderWithTwoPeers(t)
	u.setConsensus(&laterConsensus{Consensus: u.consensus, term: 1})
	record := &topology.Queue{ID: linkQueue, Group: 1, Vhost: "/", Name: "q", Durable: true, AutoDelete: true, Type: "classic"}
	ops, err := topology.AppendDeclareQueue(topology.AppendRaiseFormatLevel(nil, topology.LowestLevel), record)
	testsupport.Must(t, err)
	testsupport.Must(t, u.broker.topology.Apply(1, topology.AppendSubmission(topology.AppendBatch(nil, 1), 0, 0, ops), new(topology.Effects)))
	b1.submit(queue.AppendCreate(queue.AppendDelete(nil, linkQueue, false), linkQueue, u.broker.Settings(record)))
	u.publish(3)
	return u, b1, b2
}

func (p *peerUnderTest) submit(ops []byte) {
	p.Submit(&gateway.Submission{Ops: append(raftgroup.TakeOps(), ops...)})
	p.leader.run()
}

// expectAfter lets time pass, and checks whether the queue still exists.
func (u *leaderUnderTest) expectAfter(d time.Duration, exists bool) {
	u.t.Helper()
	u.run()
	u.clock = u.clock.Add(d)
	u.Wake()
	u.run()
	if _, there := u.Replica.State.Queue(linkQueue); there != exists {
		u.t.Fatalf("after another %v, the queue exists: %v, want %v", d, there, exists)
	}
}

// expectWait checks that the queue ends after half an hour, and that its messages are counted.
func (u *leaderUnderTest) expectWait() {
	u.t.Helper()
	u.expectAfter(30*time.Minute-time.Second, true)
	u.expectAfter(time.Second, false)
	events, _ := u.config.Counters.Events()
	if n := events.Removed[figures.Purged]; n != 3 || u.broker.orphaned != 1 {
		u.t.Errorf("%d messages count as purged, and the queue was unregistered %d times; want 3 and 1", n, u.broker.orphaned)
	}
}

func TestAnAutoDeleteQueueEndsWhenItsLastConsumerLeaves(t *testing.T) {
	for name, leave := range map[string]func(p *peerUnderTest, id queue.ConsumerID, done func()){
		"cancel": func(p *peerUnderTest, id queue.ConsumerID, done func()) { p.Detach(id, done) },
		"close":  func(p *peerUnderTest, _ queue.ConsumerID, done func()) { p.CloseChannel(p.holder, done) },
	} {
		t.Run(name, func(t *testing.T) {
			u, b1, b2 := newAutoDeleteTest(t)
			b1.consume(1)
			b2.consume(2)
			u.run()
			leave(b1, 1, func() {})
			u.expectAfter(time.Hour, true)
			unregistered := false
			leave(b2, 2, func() { unregistered = u.broker.orphaned == 1 })
			u.expectAfter(0, false)
			if !unregistered {
				t.Error("the last consumer got no answer after the queue's end, want one")
			}
		})
	}
}

func TestAnAutoDeleteQueueStaysUntilItHasHadAConsumer(t *testing.T) {
	u, b1, _ := newAutoDeleteTest(t)
	b1.ask()
	u.run()
	b1.CloseChannel(b1.holder, func() {})
	u.expectAfter(time.Hour, true)
	u.leadsAnew()
	u.expectAfter(time.Hour, true)
}

func TestAnAutoDeleteQueueWaitsIfItsConsumerGoesWithItsBroker(t *testing.T) {
	for name, lose := range map[string]func(u *leaderUnderTest, p *peerUnderTest){
		"the broker fails": func(u *leaderUnderTest, p *peerUnderTest) { u.forget(p, func() {}) },
		"the broker sends its client away": func(_ *leaderUnderTest, p *peerUnderTest) {
			p.EndChannel(p.holder, nil, true, func() {})
		},
		"the channel closes while the broker is partitioned": func(_ *leaderUnderTest, p *peerUnderTest) {
			p.resets()
			p.CloseChannel(p.holder, func() {})
			p.returns()
		},
		"a paused broker finds its client gone": func(u *leaderUnderTest, p *peerUnderTest) {
			u.forget(p, func() {})
			p.returns()
			p.CloseChannel(p.holder, func() {})
		},
		"the leader fails too": func(u *leaderUnderTest, _ *peerUnderTest) { u.leadsAnew() },
	} {
		t.Run(name, func(t *testing.T) {
			u, _, b2 := newAutoDeleteTest(t)
			b2.consume(2)
			u.expectAfter(time.Hour, true)
			lose(u, b2)
			u.expectWait()
		})
	}
}

// absences are the ways in which a leader comes to miss the consumers of b2.
var absences = map[string]func(u *leaderUnderTest, b1, b2 *peerUnderTest){
	"its broker fails": func(u *leaderUnderTest, _, b2 *peerUnderTest) { u.forget(b2, func() {}) },
	"the leader fails too": func(u *leaderUnderTest, b1, _ *peerUnderTest) {
		u.leadsAnew("b1")
		b1.SetLeader("leader", 2)
	},
	"the leader changes later": func(u *leaderUnderTest, b1, b2 *peerUnderTest) {
		u.forget(b2, func() {})
		u.leadsAnew("b1")
		b1.SetLeader("leader", 2)
	},
}

// The client of the missing consumer may still be connected to its paused broker.
func TestAnAutoDeleteQueueWaitsIfItsLastKnownConsumerLeavesWhileAnotherIsMissing(t *testing.T) {
	for name, lose := range absences {
		t.Run(name, func(t *testing.T) {
			u, b1, b2 := newAutoDeleteTest(t)
			b1.consume(1)
			b2.consume(2)
			u.run()
			lose(u, b1, b2)
			u.expectAfter(time.Minute, true)
			if n := u.Replica.Dispatcher.Consumers(linkQueue); n != 1 {
				t.Fatalf("the leader knows %d consumers, want 1", n)
			}
			b1.Detach(1, func() {})
			u.expectWait()
		})
	}
}

// Regression: the later consumer counted as the last one, and the queue ended under the connected consumer of a paused broker.
func TestAnAutoDeleteQueueWaitsIfALaterConsumerLeavesWhileAnotherIsMissing(t *testing.T) {
	for name, lose := range absences {
		t.Run(name, func(t *testing.T) {
			u, b1, b2 := newAutoDeleteTest(t)
			b2.consume(2)
			u.expectAfter(time.Hour, true)
			lose(u, b1, b2)
			u.expectAfter(time.Second, true)
			b1.consume(1)
			u.expectAfter(time.Minute, true)
			b1.Detach(1, func() {})
			u.expectWait()
		})
	}
}

func TestAnAbsentBrokerKeepsNoAutoDeleteQueueThatItHasNotConsumed(t *testing.T) {
	u, b1, b2 := newAutoDeleteTest(t)
	b1.consume(1)
	u.run()
	u.forget(b2, func() {})
	b1.Detach(1, func() {})
	u.expectAfter(0, false)
}

// An end right after the relocation would take the messages of clients that have declared the queue meanwhile.
func TestAnAutoDeleteQueueWaitsIfItsConsumerLeavesDuringARelocation(t *testing.T) {
	u, b1, _ := newAutoDeleteTest(t)
	b1.consume(1)
	u.run()
	setHome := func(home topology.Home) {
		q := u.broker.topology.QueueByID(linkQueue)
		q.Group, q.Next, q.Former = home.Group, home.Next, home.Former
	}
	setHome(topology.Home{Group: 1, Next: 2})
	b1.Detach(1, func() {})
	u.run()
	setHome(topology.Home{Group: 1})
	u.expectWait()
}

func TestTheEndOfALinksConsumerStartsTheWait(t *testing.T) {
	u, b1, _ := newAutoDeleteTest(t)
	b1.consume(1, func(c *queue.Consumer) { c.OfLink = true })
	u.run()
	b1.CloseChannel(b1.holder, func() {})
	u.expectWait()
}

func TestANewConsumerEndsTheWaitOfAnAutoDeleteQueue(t *testing.T) {
	u, b1, b2 := newAutoDeleteTest(t)
	b2.consume(2)
	u.run()
	u.forget(b2, func() {})
	u.expectAfter(29*time.Minute, true)
	b1.consume(1)
	u.expectAfter(time.Hour, true)
	b1.Detach(1, func() {})
	u.expectAfter(0, false)
}

func TestAnAutoDeleteQueueDoesNotEndDuringAHold(t *testing.T) {
	u, b1, _ := newAutoDeleteTest(t)
	b1.consume(1)
	b1.submit(queue.AppendFreeze(nil, linkQueue, 5))
	b1.Detach(1, func() {})
	u.expectAfter(time.Hour, true)
	b1.submit(queue.AppendUnseal(nil, linkQueue, 6))
	u.expectAfter(raftgroup.TickInterval, false)
}

func TestALeaderThatCannotCommitDeletesNoAutoDeleteQueue(t *testing.T) {
	u, b1, _ := newAutoDeleteTest(t)
	b1.consume(1)
	u.run()
	u.makeStallable().stalled = true
	b1.Detach(1, func() {})
	u.expectAfter(time.Second, true)
	if u.broker.orphaned > 0 {
		t.Error("the leader has asked the topology to delete the queue, want it to leave that to its log")
	}
}

func TestThePastConsumerOutlastsAPolicyACheckpointAndARelocation(t *testing.T) {
	u, b1, _ := newAutoDeleteTest(t)
	b1.consume(1)
	u.run()
	b1.submit(queue.AppendSettle(nil, linkQueue, []entry.Range{{First: 1, Last: 3}})) // No content must be copied then.
	b1.submit(queue.AppendFreeze(queue.AppendConfigure(nil, linkQueue, queue.Settings{LimitsLength: true, MaxLength: 9}), linkQueue, 5))
	var checkpoint bytes.Buffer
	testsupport.Must(t, u.Replica.State.Snapshot().Checkpoint(&checkpoint))
	restored, err := queue.Restore(&checkpoint)
	testsupport.Must(t, err)
	moving, _ := queue.MovingOf(queue.NewDispatcher(restored), linkQueue)
	ops := moving.AppendHandOver(nil, 4, 1)
	next := queue.NewMachine()
	testsupport.Must(t, next.Apply(1, queue.AppendSubmission(queue.AppendBatch(nil, 1), entry.SessionID(0), 0, ops), new(queue.Effects)))
	if info, _ := next.Queue(linkQueue); !info.Settings.HadConsumer || info.Settings.MaxLength != 9 {
		t.Errorf("the new group has the settings %+v, want HadConsumer and the policy's limit", info.Settings)
	}
}
