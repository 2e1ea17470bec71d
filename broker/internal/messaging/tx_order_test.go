package messaging

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// worker has taken a message from the queue in group 1. Its results go to the queue with the id 2.
type worker struct {
	*movingQueue
	tag uint64
}

func newWorker(t *testing.T) worker {
	u := newMovingQueue(t)
	u.ch.conn.service.held.SetLimits(1 << 30)
	testsupport.Must(t, u.ch.EnableTransactions())
	testsupport.Must(t, u.ch.Consume(t.Context(), ConsumerSpec{Queue: "q", Tag: "c"}, func(string) {}))
	u.ch.Await()
	return worker{u, u.deliver(1).Tag}
}

// publish adds a result whose queue has the weakest ack quorum.
func (w worker) publish(to entry.GroupID, size int, sequence uint64) {
	r := &routing.Route{
		Relocations: w.state.Applied(),
		Targets:     []routing.Target{{Buffer: w.ch.conn.submitter.buffer(to), Queues: []entry.QueueID{2}, Quorum: replicate.QuorumLeader}},
	}
	w.ch.Publisher.incoming = incoming{Publish: routing.Publish{Options: queueargs.PublishOptions{MinQuorum: replicate.QuorumLeader}}}
	if sequence > 0 {
		w.ch.Publisher.incoming.Options.Producer, w.ch.Publisher.incoming.Options.Sequence = []byte("p"), sequence
	}
	testsupport.Must(w.t, w.ch.transactions.open.publish(&w.ch.Publisher, r, []byte{0, 0}, make([]byte, size)))
}

func (w worker) commit(ctx context.Context, to Outcome) {
	testsupport.Must(w.t, w.ch.Settle(w.tag, false, to))
	testsupport.Must(w.t, w.ch.Commit(ctx, func() { w.committed = true }))
	synctest.Wait()
}

// take returns the submissions since the last call, and demands that none of them settles a message, or that all do.
func (w worker) take(want int, settle bool) []*gateway.Submission {
	w.t.Helper()
	taken := append(w.groups[1].taken, w.groups[2].taken...)
	w.groups[1].taken, w.groups[2].taken = nil, nil
	for _, s := range taken {
		if len(s.Settlements) > 0 && !settle {
			w.t.Fatal("BROKEN PROMISE: a message is settled before the publishes of its transaction are stored")
		}
		if len(s.Settlements) == 0 && settle {
			w.t.Fatal("a submission settles nothing, want only settlements")
		}
	}
	if len(taken) != want || w.committed {
		w.t.Fatalf("got %d submissions (committed: %t), want %d and no answer yet", len(taken), w.committed, want)
	}
	return taken
}

func (w worker) store(submissions ...*gateway.Submission) {
	for _, s := range submissions {
		s.Done(raftgroup.Outcome{Index: 1})
	}
	synctest.Wait()
}

func TestTheAcksOfATransactionWaitForAllItsPublishes(t *testing.T) {
	for _, to := range []Outcome{Acked, Rejected} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorker(t)
			w.publish(1, 0, 0)
			w.publish(2, txEntryBytes, 0)
			w.publish(2, 0, 0) // This one needs another entry.
			w.commit(t.Context(), to)
			publishes := w.take(3, false)
			for _, s := range publishes {
				if s.Quorum != replicate.QuorumMajority {
					t.Errorf("BROKEN PROMISE: an ack waits only for the quorum %v of its result, want the majority", s.Quorum)
				}
				w.take(0, false)
				w.store(s)
			}
			w.store(w.take(1, true)...)
			w.expectEnd(true)
		})
	}
}

func TestAFailedPublishLeavesTheDeliveriesOfItsTransactionUnsettled(t *testing.T) {
	for name, outcome := range map[string]raftgroup.Outcome{
		"deleted": {Index: 1, Ops: []queue.OpResult{{Kind: queue.Enqueue, Code: queue.NoQueue}}},
		"timeout": {Err: raftgroup.ErrPublishTimeout},
		"full":    {Index: 1, Ops: []queue.OpResult{{Kind: queue.Enqueue, Code: queue.Full}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorker(t)
				w.publish(2, 0, 0)
				w.commit(t.Context(), Acked)
				w.take(1, false)[0].Done(outcome)
				synctest.Wait()
				w.take(0, false)
				w.expectEnd(false)
				if counts, _, _ := w.ch.conn.counters.figuresOf(w.ch); counts.Ack > 0 {
					t.Errorf("the channel counts %d acks, want 0", counts.Ack)
				}
			})
		})
	}
}

func TestACommitWithOutdatedRoutesCountsNoFailedDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorker(t)
		w.publish(2, 0, 0)
		w.ch.transactions.open.refusal = partialCompletion()
		testsupport.Must(t, w.ch.Settle(w.tag, false, Acked))
		if err := w.ch.Commit(t.Context(), func() { w.committed = true }); err == nil {
			t.Fatal("the commit has succeeded, want 406")
		}
		w.expectEnd(false)
		if failed := w.ch.failedDeliveries(); failed == nil || len(failed) > 0 {
			t.Errorf("the close would count these deliveries as failed: %v; want an empty set", failed)
		}
	})
}

// The group skips the acks if the target is full or deleted when it applies the entry.
func TestOneGroupGetsATransactionAtOnceWithDependentAcks(t *testing.T) {
	for name, c := range map[string]struct {
		publish              queue.Code
		mandatory            bool
		sequence             uint64
		acksAgain, committed bool
	}{
		"stored":             {committed: true},
		"numbered":           {sequence: 1, committed: true},
		"full":               {publish: queue.Full},
		"too old":            {sequence: 1, publish: queue.TooOld},
		"deleted, mandatory": {publish: queue.NoQueue, mandatory: true},
		"deleted":            {publish: queue.NoQueue},
		"stored by a retry":  {sequence: 1, acksAgain: true, committed: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorker(t)
				w.publish(1, 0, c.sequence)
				w.ch.transactions.open.parts[0].needsQueue = c.mandatory
				w.commit(t.Context(), Acked)
				whole := w.take(1, true)[0]
				ack := queue.AppendSettleIfStored(nil, 1, []entry.Range{{First: 1, Last: 1}})
				if !bytes.HasSuffix(whole.Ops, ack) || !whole.Settlements[0].Dependent || whole.Quorum != replicate.QuorumMajority {
					t.Errorf("BROKEN PROMISE: the group gets %+v, want a dependent ack at its end, and a majority", whole)
				}
				outcome := raftgroup.Outcome{Index: 1}
				if c.publish != queue.OK || c.acksAgain {
					outcome.Ops = []queue.OpResult{{Kind: queue.Enqueue, Code: c.publish}, {Op: 1, Kind: queue.SettleIfStored, Code: queue.Skipped}}
				}
				whole.Done(outcome)
				synctest.Wait()
				if c.acksAgain {
					w.store(w.take(1, true)...)
				}
				w.expectEnd(c.committed)
				if counts, _, _ := w.ch.conn.counters.figuresOf(w.ch); (counts.Ack == 1) != c.committed {
					t.Errorf("the channel counts %d acks, want 1 only after a commit", counts.Ack)
				}
			})
		})
	}
}

func TestOneGroupGetsTwoStepsIfADependentAckIsNotEnough(t *testing.T) {
	for name, c := range map[string]struct {
		to      Outcome
		entries int
	}{
		"a rejection":     {Rejected, 1},
		"several entries": {Acked, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorker(t)
				for range c.entries - 1 {
					w.publish(1, txEntryBytes, 0)
				}
				w.publish(1, 0, 0)
				w.commit(t.Context(), c.to)
				w.store(w.take(c.entries, false)...)
				w.store(w.take(1, true)...)
				w.expectEnd(true)
			})
		})
	}
}

// A full target must not use up the delivery limit of the requeued message.
func TestARequeueBesideAnAckWaitsForThePublishesToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorker(t)
		testsupport.Must(t, w.ch.Settle(w.deliver(1).Tag, false, Requeued))
		w.publish(1, 0, 0)
		w.commit(t.Context(), Acked)
		w.store(w.take(1, false)...)
		w.store(w.take(1, true)...)
		w.expectEnd(true)
	})
}

func TestARequeueDoesNotWaitForThePublishesOfItsTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorker(t)
		w.publish(2, 0, 0)
		w.commit(t.Context(), Requeued)
		if requeues, publishes := len(w.groups[1].taken), len(w.groups[2].taken); requeues != 1 || publishes != 1 {
			t.Fatalf("the groups have %d and %d submissions, want one each", requeues, publishes)
		}
		w.store(w.groups[1].taken[0], w.groups[2].taken[0])
		w.ch.Await()
	})
}

func TestTheAcksOfATransactionFollowAQueueThatMovesDuringItsCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorker(t)
		w.publish(2, 0, 0)
		w.commit(t.Context(), Acked)
		publishes := w.take(1, false)
		w.move()
		w.store(publishes...)
		w.complete(1, raftgroup.Outcome{Index: 1}) // This group's gateway passes them on.
		w.expectEnd(true)
	})
}

// The connection's end must not wait for a group without a leader.
func TestACommitOutlastsItsClientOnlyBriefly(t *testing.T) {
	for takes, acks := range map[time.Duration]int{100 * time.Millisecond: 1, 2 * time.Second: 0} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorker(t)
			request, hangUp := context.WithCancel(t.Context())
			w.publish(2, 0, 0)
			w.commit(request, Acked)
			hangUp()
			publishes := w.take(1, false)
			<-time.After(takes)
			if waits := w.ch.Busy(); waits != (acks > 0) {
				t.Errorf("%v after the hangup, the commit waits: %t; want the opposite", takes, waits)
			}
			w.store(publishes...)
			w.store(w.take(acks, true)...)
			w.expectEnd(acks > 0)
		})
	}
}

// A link acks its source after the confirm.
func TestTheConfirmOfALinkWaitsForAMajority(t *testing.T) {
	for isLink, want := range map[bool]replicate.Quorum{false: replicate.QuorumLeader, true: replicate.QuorumMajority} {
		u := newMovingQueue(t)
		ops, err := topology.AppendDeclareQueue(nil, &topology.Queue{ID: 2, Group: 2, Vhost: "/", Name: "weak", Durable: true, AckQuorum: "leader"})
		testsupport.Must(t, err)
		u.change(ops)
		u.ch.conn.isLink = isLink
		testsupport.Must(t, u.ch.EnableConfirms())
		testsupport.Must(t, u.ch.Publisher.BeginPublish(nil, []byte("weak"), false))
		testsupport.Must(t, u.ch.Publisher.SetProperties(amqp.RawProperties{0, 0}, 0))
		u.ch.conn.Flush()
		if got := u.groups[2].taken[0].Quorum; got != want {
			t.Errorf("link: %t; the confirm waits for the quorum %v, want %v", isLink, got, want)
		}
	}
}
