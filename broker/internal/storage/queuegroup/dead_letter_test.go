package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// deadLetterLog is a dead-letter worker that only records the jobs that it gets.
type deadLetterLog struct{ taken []*deadletter.Job }

func (l *deadLetterLog) Take(x *deadletter.Job) { l.taken = append(l.taken, x) }
func (*deadLetterLog) IsTopologyReady() bool    { return true }

// Regression: the rejection was answered, but the other consumer could still requeue its message.
func TestALateRejectionAlsoKillsReassignedMessages(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	worker := &deadLetterLog{}
	u.Deaths.Worker = worker
	b2.consume(1)
	u.publish(3)
	b2.expect("1 2 3")
	b1.consume(2, prefetch(1))
	record := &topology.Queue{ID: linkQueue}
	u.forget(b2, func() { b2.DeadLetter(b2.holder, record, []entry.Range{{First: 1, Last: 3}}, func() {}) })
	b1.expect("1r")
	b2.returns()
	if taken := worker.taken; len(taken) != 1 || entry.Count(taken[0].Ranges) != 3 || taken[0].Ranges[0].First != 1 {
		t.Errorf("the worker got %d jobs, want one with the messages 1 to 3", len(taken))
	}
	// b2 reports the messages as unacked until they are dead-lettered.
	b2.resets()
	b2.returns()
	if !b2.Unacked(b2.holder, linkQueue).Has(3) {
		t.Errorf("b2 has %v, want message 3", b2.Unacked(b2.holder, linkQueue).Ranges())
	}
	b1.settle(true, 1)
	b1.expect("")
	u.expectLeft(0, 3)
	if len(worker.taken) != 1 {
		t.Errorf("the worker got %d jobs, want no further one after the repeated rejection", len(worker.taken))
	}
}

func TestARepeatedRejectionWaitsForAllEarlierJobs(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	worker := &deadLetterLog{}
	u.Deaths.Worker = worker
	b2.consume(1)
	u.publish(2)
	b2.expect("1 2")
	answered := 0
	for id := range entry.MessageID(2) {
		b2.DeadLetter(b2.holder, &topology.Queue{ID: linkQueue}, []entry.Range{{First: id + 1, Last: id + 1}}, func() { answered++ })
	}
	u.run()
	b2.resets()
	b2.returns()
	b1.Submit(&gateway.Submission{Ops: queue.AppendSettle(raftgroup.TakeOps(), linkQueue, []entry.Range{{First: 2, Last: 2}})})
	u.run()
	worker.taken[1].Done()
	u.run()
	if held := b2.Unacked(b2.holder, linkQueue); answered != 0 || !held.Has(1) {
		t.Errorf("%d rejections are answered and b2 has %v, want 0 and message 1", answered, held.Ranges())
	}
	worker.taken[0].Done() // The worker had to leave this message in its queue.
	u.run()
	if held := b2.Unacked(b2.holder, linkQueue); answered != 2 || !held.Empty() || len(u.Deaths.Busy()) != 0 {
		t.Errorf("%d rejections are answered, b2 has %v, %d queues have jobs; want 2, nothing, 0", answered, held.Ranges(), len(u.Deaths.Busy()))
	}
}

// Regression: a failed leader answered a rejection that it had neither dead-lettered nor logged.
// The next leader would have delivered the message without the redelivered mark.
func TestEndedLoopDoesNotAnswerRejection(t *testing.T) {
	for name, ends := range map[string]func(*leaderUnderTest, *deadletter.Job){
		"the loop ends before the job is done": func(u *leaderUnderTest, x *deadletter.Job) { u.End(raftgroup.ErrStopping); x.Done() },
		"the loop ends after the job is done":  func(u *leaderUnderTest, x *deadletter.Job) { x.Done(); u.End(raftgroup.ErrStopping) },
		"the loop outlasts the worker": func(u *leaderUnderTest, x *deadletter.Job) {
			u.Deaths.IsEnding = func() bool { return true }
			x.Done()
		},
	} {
		t.Run(name, func(t *testing.T) {
			u, _, b2 := newLeaderWithTwoPeers(t)
			worker := &deadLetterLog{}
			u.Deaths.Worker = worker
			b2.consume(1)
			u.publish(1)
			b2.expect("1")
			answered := 0
			b2.DeadLetter(b2.holder, &topology.Queue{ID: linkQueue}, []entry.Range{{First: 1, Last: 1}}, func() { answered++ })
			u.run()
			ends(u, worker.taken[0])
			u.run()
			if answered != 0 || !b2.Unacked(b2.holder, linkQueue).Has(1) {
				t.Errorf("%d rejections are answered and b2 has %v, want 0 and message 1", answered, b2.Unacked(b2.holder, linkQueue).Ranges())
			}
		})
	}
}

// Regression: a queue exceeded its length limit. The leader dead-lettered a message, and was then
// lost or deposed. The next leader had room for the message and delivered it.
func TestOverflowIsLoggedBeforeDeadLettering(t *testing.T) {
	begin := func(t *testing.T) (*leaderUnderTest, *deposedConsensus) {
		u := newLeaderUnderTest(t, "b1")
		u.Deaths.Worker = &deadLetterLog{}
		u.broker.topology = topology.New()
		order := &deposedConsensus{stalledConsensus: stalledConsensus{Consensus: u.consensus}}
		u.setConsensus(order)
		limited := queue.Settings{Vhost: "/", Name: "new", LimitsLength: true, MaxLength: 2}
		ops := queue.AppendCreate(raftgroup.TakeOps(), newQueue, limited)
		for range 3 {
			ops = append(queueargs.AppendPublish(ops, []entry.QueueID{newQueue}, nil, nil, []byte{0, 0}, 1), 'x')
		}
		u.peers[0].Submit(&gateway.Submission{Ops: ops})
		for _, there := u.Replica.State.Queue(newQueue); !there; _, there = u.Replica.State.Queue(newQueue) {
			u.Round()
		}
		order.stalled = true
		u.run()
		if n := u.Replica.Dispatcher.Ready(newQueue); n != 2 || len(u.Deaths.Busy()) != 1 || len(u.Deaths.Worker.(*deadLetterLog).taken) > 0 {
			t.Fatalf("got %d ready messages, %d queues with jobs, %d jobs at the worker; want 2, 1, 0", n, len(u.Deaths.Busy()), len(u.Deaths.Worker.(*deadLetterLog).taken))
		}
		return u, order
	}
	t.Run("the leader stays in charge", func(t *testing.T) {
		u, order := begin(t)
		order.stalled = false
		u.Wake()
		u.run()
		all := u.Deaths.Worker.(*deadLetterLog).taken
		if len(all) != 1 || all[0].Cause != queue.MaxLength || len(all[0].Ranges) != 1 || all[0].Ranges[0].Len() != 1 {
			t.Errorf("the worker got %v, want one maxlen job with one message", all)
		}
	})
	t.Run("the leader is deposed", func(t *testing.T) {
		u, order := begin(t)
		order.deposed = true
		u.Wake()
		u.run()
		if n := len(u.Deaths.Worker.(*deadLetterLog).taken); n > 0 || len(u.Deaths.Busy()) > 0 {
			t.Errorf("got %d jobs at the worker and %d queues with jobs, want none", n, len(u.Deaths.Busy()))
		}
	})
}

// raiseFormatLevel gives the leader a topology with the given format level.
func (u *leaderUnderTest) raiseFormatLevel(level uint64) {
	s := topology.New()
	batch := topology.AppendSubmission(topology.AppendBatch(nil, 1), 0, 0, topology.AppendRaiseFormatLevel(nil, level))
	if err := s.Apply(1, batch, new(topology.Effects)); err != nil {
		u.t.Fatal(err)
	}
	u.broker.topology = s
}

// rejectEach makes the first peer reject the given messages, each in its own job.
func (u *leaderUnderTest) rejectEach(ids ...entry.MessageID) {
	p := u.peers[0]
	for _, id := range ids {
		p.DeadLetter(p.holder, &topology.Queue{ID: linkQueue}, []entry.Range{{First: id, Last: id}}, func() {})
		u.run()
	}
}

// All dead messages up to the settled sequence have left their source queue. A target queue drops
// any dead letter whose sequence number is at most the settled sequence, even if the next leader
// publishes that dead letter. So the settled sequence must not advance past a dead message that is
// still in its source queue.
func TestSettledSequenceStopsAtStuckDeadMessage(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	worker := &deadLetterLog{}
	u.Deaths.Worker = worker
	u.peers[0].consume(1)
	u.publish(3)
	u.rejectEach(1, 2, 3)
	published := []entry.Range{{First: 1, Last: 1}, {First: 3, Last: 3}}
	u.peers[0].Submit(&gateway.Submission{Ops: queue.AppendSettle(raftgroup.TakeOps(), linkQueue, published)})
	u.run()
	for _, j := range worker.taken {
		j.Done()
	}
	u.run()
	if settled, busy := u.Deaths.Settled(linkQueue), u.Deaths.HasJobs(linkQueue); settled != 1 || busy {
		t.Errorf("deaths are settled up to %d, and jobs are unfinished: %v; want up to 1 with none", settled, busy)
	}
}
