package queuegroup

import (
	"errors"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

type conditions struct{ ifUnused, ifEmpty, deadLettered bool }

// asksToDelete requests the queue's deletion, and returns the list that collects the replies.
func (p *peerUnderTest) asksToDelete(c conditions) *[]error {
	answers := new([]error)
	request := groupmsg.Delete{Queue: linkQueue, IfUnused: c.ifUnused, IfEmpty: c.ifEmpty, DeadLettered: c.deadLettered}
	p.Client.Call(request, func(m *groupmsg.Reply) { *answers = append(*answers, m.Err()) })
	return answers
}

// The leader answers no basic.consume while the queue's deletion is pending.
func TestConsumersWaitForADeletion(t *testing.T) {
	for _, c := range []struct {
		name       string
		conditions conditions
		meanwhile  func(u *leaderUnderTest)
		consumed   error
		deleted    error
	}{
		{"an unused queue is deleted", conditions{ifUnused: true}, func(*leaderUnderTest) {}, queue.ErrNoQueue, nil},
		{"an empty queue is deleted", conditions{ifEmpty: true}, func(*leaderUnderTest) {}, queue.ErrNoQueue, nil},
		{"a publish is in flight", conditions{ifUnused: true, ifEmpty: true}, func(u *leaderUnderTest) { u.publish(1) }, nil, groupmsg.ErrNotEmpty},
	} {
		t.Run(c.name, func(t *testing.T) {
			u, b1, b2 := newLeaderWithTwoPeers(t)
			order := &heldConsensus{Consensus: u.consensus, held: true}
			u.setConsensus(order)
			deleted := b1.asksToDelete(c.conditions)
			c.meanwhile(u)
			u.run()
			var consumed []error
			wanted := queue.Consumer{ID: 1, Channel: b2.holder, Queue: linkQueue, MaxUnwritten: 10}
			b2.Attach(wanted, &b2.to, func(err error) { consumed = append(consumed, err) })
			again := b2.asksToDelete(conditions{ifUnused: true})
			u.run()
			if len(consumed)+len(*deleted)+len(*again) > 0 {
				t.Fatalf("got the replies %v, %v and %v before the deletion was applied, want none", consumed, *deleted, *again)
			}
			order.held = false
			u.Wake()
			u.run()
			if len(consumed) != 1 || !errors.Is(consumed[0], c.consumed) {
				t.Errorf("the consume returned %v, want %v", consumed, c.consumed)
			}
			if !slices.Equal(*deleted, []error{c.deleted}) {
				t.Errorf("the delete returned %v, want %v", *deleted, c.deleted)
			}
			var want error
			if c.consumed == nil {
				want = groupmsg.ErrInUse
				b2.expect("1")
			}
			if !slices.Equal(*again, []error{want}) {
				t.Errorf("the delete after the consume returned %v, want %v", *again, want)
			}
		})
	}
}

// A leader is deposed while a deletion is pending and a consumer is waiting. The next leader must
// decide both requests, and it receives the consumer's request first.
func TestTheNextLeaderDecidesAPendingDeletionAgain(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	order := &deposedConsensus{stalledConsensus: stalledConsensus{Consensus: u.consensus}}
	u.setConsensus(order)
	deleted := b1.asksToDelete(conditions{ifUnused: true})
	for len(u.Deletions.pending) == 0 {
		u.Round()
	}
	order.stalled = true
	b2.consume(1)
	u.run()
	if n := u.Replica.Dispatcher.Consumers(linkQueue); n != 0 {
		t.Errorf("the queue has %d consumers while its deletion is pending, want 0", n)
	}
	order.deposed = true
	u.Wake()
	u.run()
	order.deposed, order.stalled = false, false // The same group now acts as the next leader.
	u.Wake()
	u.run()
	b2.LaneRestored("leader")
	u.run()
	b1.LaneRestored("leader")
	u.run()
	if n := u.Replica.Dispatcher.Consumers(linkQueue); n != 1 || !slices.Equal(*deleted, []error{groupmsg.ErrInUse}) {
		t.Errorf("the queue has %d consumers and the delete returned %v, want 1 and ErrInUse", n, *deleted)
	}
}

// Regression: a new leader acted before other brokers had reported their clients. It deleted a queue
// as unused although those clients consumed from it, and a purge removed their unacked messages.
func TestDeleteAndPurgeWaitForRecovery(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	u.setConsensus(&laterConsensus{u.consensus, 1})
	b2.consume(1, prefetch(2))
	u.publish(3)
	b2.expect("1 2")
	u.leadsAnew("b1", "b2")
	b1.SetLeader("leader", 2)
	deleted := b1.asksToDelete(conditions{ifUnused: true})
	b1.Client.Call(groupmsg.Purge{Queue: linkQueue}, func(*groupmsg.Reply) {})
	u.run()
	b2.SetLeader("leader", 2)
	u.run()
	if !slices.Equal(*deleted, []error{groupmsg.ErrInUse}) {
		t.Errorf("the delete returned %v, want ErrInUse", *deleted)
	}
	u.expectLeft(0, 2)
	b2.settle(true, 1, 2)
	b2.expect("1r 2r")
}

// Regression: the leader delayed a deletion until the queue's dead letters had arrived. It then deleted
// the queue, long after the client had been told that the deletion had failed.
func TestLeaderRefusesDeletionDuringDeadLettering(t *testing.T) {
	u := newLeaderUnderTest(t, "b1", "b2")
	worker := &deadLetterLog{}
	u.Deaths.Worker = worker
	u.publish(1)
	b1 := u.peers[0]
	b1.consume(1)
	u.run()
	b1.DeadLetter(b1.holder, &topology.Queue{ID: linkQueue}, []entry.Range{{First: 1, Last: 1}}, func() {})
	u.run()
	refused := b1.asksToDelete(conditions{})
	if !u.Deaths.HasJobs(linkQueue) {
		t.Fatal("the queue has no dead-letter job, want one")
	}
	u.run()
	if !slices.Equal(*refused, []error{groupmsg.ErrDeadLettering}) {
		t.Errorf("the delete returned %v, want ErrDeadLettering", *refused)
	}
	if _, there := u.Replica.State.Queue(linkQueue); !there {
		t.Error("the queue was deleted although the delete was refused")
	}
	told := b1.asksToDelete(conditions{deadLettered: true})
	u.run()
	if _, there := u.Replica.State.Queue(linkQueue); there || !slices.Equal(*told, []error{nil}) {
		t.Errorf("the delete returned %v, the queue exists: %v; want nil and false", *told, there)
	}
}

// Regression: a queue was deleted in the round in which publishes made it overflow. The surplus messages
// had no job yet, and were deleted with the queue.
func TestDeletionWaitsForDeathsOfEarlierPublishes(t *testing.T) {
	for name, end := range map[string]func(*leaderUnderTest){
		"a client deletes the queue": func(u *leaderUnderTest) {
			u.peers[0].Client.Call(groupmsg.Delete{Queue: newQueue}, func(*groupmsg.Reply) {})
		},
		"the queue ends with its connection": func(u *leaderUnderTest) { u.Deletions.Discard(&topology.Queue{ID: newQueue}) },
	} {
		t.Run(name, func(t *testing.T) {
			u := newLeaderUnderTest(t, "b1")
			worker := &deadLetterLog{}
			u.Deaths.Worker = worker
			ops := queue.AppendCreate(raftgroup.TakeOps(), newQueue, queue.Settings{Vhost: "/", Name: "new", LimitsLength: true})
			u.peers[0].Submit(&gateway.Submission{Ops: ops})
			u.run()
			ops = queueargs.AppendPublish(raftgroup.TakeOps(), []entry.QueueID{newQueue}, nil, nil, []byte{0, 0}, 0)
			u.peers[0].Submit(&gateway.Submission{Ops: ops})
			end(u)
			u.run()
			if _, there := u.Replica.State.Queue(newQueue); !there || len(worker.taken) != 1 {
				t.Errorf("BROKEN PROMISE: the queue exists: %v, and the worker has %d jobs; want true and 1", there, len(worker.taken))
			}
		})
	}
}

// Regression: a gateway repeated its rejections only after it had resumed its session. A deletion that
// waited for the new leader's recovery overtook them.
func TestDeletionWaitsForRepeatedRejections(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	u.Deaths.Worker = &deadLetterLog{}
	u.setConsensus(&laterConsensus{u.consensus, 1})
	b2.consume(1)
	u.publish(1)
	b2.expect("1")
	u.leadsAnew("b1", "b2")
	b2.DeadLetter(b2.holder, &topology.Queue{ID: linkQueue}, []entry.Range{{First: 1, Last: 1}}, func() {})
	b1.SetLeader("leader", 2)
	deleted := b1.asksToDelete(conditions{})
	u.run()
	direct := b2.Remote
	var onLink []groupmsg.Message
	b2.Remote = link(func(m groupmsg.Message) bool { onLink = append(onLink, m); return true })
	b2.SetLeader("leader", 2)
	for _, m := range onLink { // The leader is faster than the link.
		direct.SendTo("leader", gateway.ToLeader, m)
		u.run()
	}
	if !slices.Equal(*deleted, []error{groupmsg.ErrDeadLettering}) {
		t.Errorf("BROKEN PROMISE: the delete returned %v, want ErrDeadLettering", *deleted)
	}
}

// Regression: a failed leader reported unfinished dead letters as finished. The gateway then told the
// next leader to delete the queue without waiting for them.
func TestEndedLoopDoesNotEndTheWaitForDeadLetters(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	u.Deaths.Worker = &deadLetterLog{}
	b1 := u.peers[0]
	b1.consume(1)
	u.publish(1)
	for range 2 { // A repeated rejection waits in the same way.
		b1.DeadLetter(b1.holder, &topology.Queue{ID: linkQueue}, []entry.Range{{First: 1, Last: 1}}, func() { t.Error("a rejection was answered") })
	}
	await := groupmsg.AwaitDeadLetters{Queue: linkQueue}
	b1.Client.Call(await, func(*groupmsg.Reply) { t.Error("the wait for dead letters was answered") })
	u.run()
	u.End(raftgroup.ErrStopping)
}
