package grouping_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/brokertest/storetest"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// moveTest has a queue with three messages, and a Mover that doesn't run yet.
type moveTest struct {
	*storetest.Store
	t     *testing.T
	q     *topology.Queue // the record from before the move
	to    entry.GroupID
	mover *grouping.Mover
}

func runMoveTest(t *testing.T, test func(*testing.T, *moveTest)) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := s.Declare("q")
		s.Publish(q, 3)
		test(t, &moveTest{Store: s, t: t, q: q, to: 3 - q.Group, mover: &grouping.Mover{
			Relocator: &grouping.Relocator{RelocatorConfig: s.Relocator.RelocatorConfig}, Groups: s.Groups,
			Bodies: func(context.Context) grouping.Bodies { return fakes.NamedBodies{} },
		}})
	})
}

// move runs the Mover, and waits for the end of the queue's move.
func (u *moveTest) move() error {
	go u.mover.Run(u.t.Context())
	ctx, cancel := context.WithTimeout(u.t.Context(), time.Minute)
	defer cancel()
	_, err := u.Relocator.RelocateQueues(ctx, []entry.QueueID{u.q.ID}, u.to)
	return err
}

func (u *moveTest) pass(d time.Duration) { testsupport.Must(u.t, base.Sleep(u.t.Context(), d)) }

// expectOnlyIn checks that one group serves the queue, and that the other has nothing of it.
func (u *moveTest) expectOnlyIn(g entry.GroupID, messages uint64) {
	u.t.Helper()
	info, _ := u.Inspect(g, u.q.ID)
	if home := u.QueueByID(u.q.ID).Home(); home != (topology.Home{Group: g}) || info.Messages != messages || info.Sealed {
		u.t.Errorf("BROKEN PROMISE: the home is %+v, and group %d has %d messages (sealed: %t); want it to serve %d",
			home, g, info.Messages, info.Sealed, messages)
	}
	if left, hasCopies := u.Inspect(3-g, u.q.ID); left.ID != 0 || hasCopies {
		u.t.Errorf("the other group keeps %+v (copies: %t), want nothing", left, hasCopies)
	}
}

func (u *moveTest) get(channel queue.ChannelID) gateway.GetReply {
	reply := make(chan gateway.GetReply, 1)
	u.Gateways.Get(u.q.Group).Get(u.q.ID, channel, false, func(r gateway.GetReply) { reply <- r })
	return <-reply
}

func TestAQueueMovesWithItsUnackedMessages(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		const many = 9000 // They take several pages and submissions.
		u.Publish(u.q, many)
		u.get(1)
		testsupport.Must(t, u.move())
		u.expectOnlyIn(u.to, many+3)
		if r := u.get(2); r.Delivery.Message != 2 || r.Delivery.Redelivered || r.Group != u.to {
			t.Errorf("another channel gets %+v, want message 2 from the new group, for the first time", r)
		}
		u.Gateways.Get(u.q.Group).CloseChannel(1, func() {})
		if r := u.get(2); r.Delivery.Message != 1 || !r.Delivery.Redelivered {
			t.Errorf("after the first channel's end, the other gets %+v, want message 1 again", r)
		}
	})
}

func TestAConsumerIsNotCancelledWhenItsOldGroupDropsTheQueue(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		groups := make(chan entry.GroupID, 9)
		u.Gateways.Get(u.q.Group).Attach(queue.Consumer{ID: 1, Channel: 1, Queue: u.q.ID, MaxUnwritten: 9}, &gateway.Receiver{
			Deliver: func(list []queue.Delivery, from entry.GroupID, _ uint32) {
				for range list {
					groups <- from
				}
			},
			Cancelled: func(queue.ConsumerID, bool) { t.Error("the consumer is cancelled, want it to go on") },
		}, func(error) {})
		testsupport.Must(t, u.move())
		u.Publish(u.q, 1)
		u.expectOnlyIn(u.to, 4)
		for i, want := range []entry.GroupID{u.q.Group, u.q.Group, u.q.Group, u.to} {
			if got := <-groups; got != want {
				t.Errorf("delivery %d has come from group %d, want %d", i, got, want)
			}
		}
	})
}

type unreadableBodies struct{ fakes.NamedBodies }

func (unreadableBodies) Content(entry.GroupID, entry.Ref) (entry.Content, error) {
	return entry.Content{}, errors.New("wrong checksum")
}

type lostBodies struct{ fakes.NamedBodies }

func (lostBodies) Content(entry.GroupID, entry.Ref) (entry.Content, error) {
	return entry.Content{}, log.ErrNotFound
}

func TestAMoveThatIsGivenUpSaysWhyAndLeavesTheQueueWhole(t *testing.T) {
	others := []string{"b2", "b3"}
	for want, change := range map[string]func(*grouping.Mover){
		"lost a broker (waiting for b2, b3)": func(m *grouping.Mover) {
			m.AwaitFlushed = func(ctx context.Context, _ uint64) bool {
				_ = base.Sleep(ctx, time.Second) // Either end of the wait is a failure.
				return false
			}
			m.Unflushed = func(uint64) []string { return others }
		},
		"stalled (waiting for b2, b3)": func(m *grouping.Mover) { m.Missing = func() []string { return others } },
		"sick (waiting for b2, b3)":    func(m *grouping.Mover) { m.Sick = func() []string { return others } },
		"wrong checksum": func(m *grouping.Mover) {
			m.Bodies = func(context.Context) grouping.Bodies { return unreadableBodies{} }
		},
		"an incomplete copy": func(m *grouping.Mover) {
			m.Bodies = func(context.Context) grouping.Bodies { return lostBodies{} }
		},
	} {
		runMoveTest(t, func(t *testing.T, u *moveTest) {
			change(u.mover)
			if err := u.move(); !errors.Is(err, grouping.ErrNotNow) || !strings.Contains(err.Error(), want) {
				t.Errorf("BROKEN PROMISE: the move returned %v, want a refusal with %q", err, want)
			}
			u.expectOnlyIn(u.q.Group, 3)
			if !u.get(1).Found {
				t.Errorf("%s: the queue delivers nothing, want a message", want)
			}
		})
	}
}

func TestNoMoveBeginsWhileABrokerIsAway(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		u.mover.Missing = func() []string { return []string{"b2"} }
		_, err := u.mover.RelocateQueues(t.Context(), []entry.QueueID{u.q.ID}, u.to)
		testsupport.ExpectError(t, "the move", err, grouping.ErrNotNow)
		if !strings.Contains(err.Error(), "waiting for b2") || u.QueueByID(u.q.ID).IsMoving() {
			t.Errorf("the move returned %v, want it to name b2, and not to begin", err)
		}
	})
}

func TestAMoveThatCannotSucceedDoesNotBegin(t *testing.T) {
	spare := func(s figures.Spare) func(*grouping.Mover) {
		return func(m *grouping.Mover) {
			m.Spares = func(context.Context) map[string]figures.Spare { return map[string]figures.Spare{storetest.Self: s} }
		}
	}
	for want, change := range map[string]func(*grouping.Mover){
		"sick (waiting for b2)": func(m *grouping.Mover) { m.Sick = func() []string { return []string{"b2"} } },
		"a disk alarm":          spare(figures.Spare{Disk: 1 << 20, Memory: 1 << 30}),
		"a memory alarm":        spare(figures.Spare{Disk: 1 << 30, Memory: 100 << 10}),
	} {
		runMoveTest(t, func(t *testing.T, u *moveTest) {
			u.Publish(u.q, 50_000) // Even their records are more than a small copy.
			change(u.mover)
			_, err := u.mover.RelocateQueues(t.Context(), []entry.QueueID{u.q.ID}, u.to)
			if !errors.Is(err, grouping.ErrNotNow) || !strings.Contains(err.Error(), want) || u.QueueByID(u.q.ID).Epoch != 0 {
				t.Errorf("the move returned %v, want it refused with %q before its first step", err, want)
			}
		})
	}
}

func TestConsumersKeepTheirTurnsAcrossAMove(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		served := make(chan queue.ConsumerID, 99)
		u.Submit(u.q.Group, queue.AppendPurge(nil, u.q.ID, 3, nil))
		for id := range queue.ConsumerID(3) {
			consumer := queue.Consumer{ID: id + 1, Channel: queue.ChannelID(id + 1), Queue: u.q.ID, MaxUnwritten: 9}
			u.Gateways.Get(u.q.Group).Attach(consumer, &gateway.Receiver{
				Deliver: func([]queue.Delivery, entry.GroupID, uint32) { served <- consumer.ID },
			}, func(error) {})
		}
		go u.mover.Run(t.Context())
		for round := range 6 {
			u.Publish(u.q, 1)
			if got, want := <-served, queue.ConsumerID(round%3+1); got != want {
				t.Fatalf("after %d moves, consumer %d gets the message, want consumer %d", round, got, want)
			}
			_, err := u.Relocator.RelocateQueues(t.Context(), []entry.QueueID{u.q.ID}, 3-u.QueueByID(u.q.ID).Group)
			testsupport.Must(t, err)
		}
	})
}

func TestAMoveDoesNotRestartTheTimeOfAnUnusedQueue(t *testing.T) {
	for _, c := range []struct{ movesAt, endsAt time.Duration }{
		{40 * time.Second, time.Minute},
		{59 * time.Second, 64 * time.Second}, // A use that has waited for the move must still count.
	} {
		runMoveTest(t, func(t *testing.T, u *moveTest) {
			wanted := topology.Queue{Vhost: "/", Name: "unused", Durable: true, Type: "classic", Arguments: amqp.Table{"x-expires": int64(60_000)}}
			q, _, err := u.Declarer.DeclareQueue(t.Context(), wanted)
			testsupport.Must(t, err)
			u.q, u.to = q, 3-q.Group
			u.pass(c.movesAt)
			testsupport.Must(t, u.move())
			u.pass(c.endsAt - c.movesAt - time.Second)
			isEarly := u.QueueByID(q.ID) == nil
			u.pass(2 * time.Second)
			if isLate := u.QueueByID(q.ID) != nil; isEarly || isLate {
				t.Errorf("a queue that moves after %v ends early: %t, or late: %t; want it to end after %v", c.movesAt, isEarly, isLate, c.endsAt)
			}
		})
	}
}

// A deletion takes the queue from its group first, and from the topology afterwards.
func TestAMoveThatMeetsADeletionIsNoFailure(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		u.Submit(u.q.Group, queue.AppendDelete(nil, u.q.ID, false))
		if err := u.move(); err != nil {
			t.Errorf("the move returned %v, want it to skip the queue", err)
		}
	})
}

func TestAnAbandonedHoldIsCancelledOnceItIsOverdue(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		began := time.Now()
		u.HandOver(u.q, u.to)
		found := u.get(1).Found // It waits for the end of the hold.
		if waited := time.Since(began); !found || waited < grouping.ReleaseAfter {
			t.Errorf("the get returned after %v (found: %t), want a message after at least %v", waited, found, grouping.ReleaseAfter)
		}
		u.expectOnlyIn(u.q.Group, 3)
	})
}

func TestTheNextLeaderBeginsAnUnrecordedHandOverAgain(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		u.HandOver(u.q, u.to)
		testsupport.Must(t, u.move())
		u.expectOnlyIn(u.to, 3)
	})
}

func TestARecordedHandOverIsNeverCancelled(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		u.HandOver(u.q, u.to)
		epoch := u.SetMove(u.q.ID, topology.Move{To: u.to, HandedOver: true}).Epoch
		u.pass(2 * grouping.ReleaseAfter)
		testsupport.Must(t, u.move())
		u.expectOnlyIn(u.to, 3)
		if now := u.QueueByID(u.q.ID).Epoch; now != epoch {
			t.Errorf("the move has ended in the epoch %d, want %d", now, epoch)
		}
	})
}

func TestAMoveBeginsAgainIfTheNewGroupHasLostTheHandOver(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		held := u.HandOver(u.q, u.to)
		u.Submit(u.to, queue.AppendVacate(nil, u.q.ID, held.Epoch))
		u.SetMove(u.q.ID, topology.Move{To: u.to, HandedOver: true})
		testsupport.Must(t, u.move())
		u.expectOnlyIn(u.to, 3)
	})
}

// The new group would deliver a claimed message, while its claimant stores it in another queue.
func TestAMoveWaitsForClaimsAndAllowsNoNewOnes(t *testing.T) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		operator, first := u.Groups.Get(u.q.Group).Operator, []entry.Range{{First: 1, Last: 1}}
		_, _, err := operator.Claim(t.Context(), u.q.ID, first)
		testsupport.Must(t, err)
		moved := make(chan error, 1)
		go func() { moved <- u.move() }()
		u.pass(time.Second)
		synctest.Wait()
		if _, _, err := operator.Claim(t.Context(), u.q.ID, []entry.Range{{First: 2, Last: 2}}); err == nil || len(moved) > 0 {
			t.Fatalf("a second claim returns %v (the move has ended: %t), want a refusal while the move waits", err, len(moved) > 0)
		}
		u.Submit(u.q.Group, queue.AppendSettle(nil, u.q.ID, first))
		testsupport.Must(t, <-moved)
		u.expectOnlyIn(u.to, 2)
	})
}
