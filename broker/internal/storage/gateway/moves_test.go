package gateway

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// These are the queue that moves, and one that stays in group A.
const moving, staying entry.QueueID = 1, 2

// movingBroker has the Clients of three groups. The test plays their leaders.
type movingBroker struct {
	t       *testing.T
	moves   Moves
	a, b, c *playedGroup
	timers  []func()
	told    []string // what the callbacks have got
}

type playedGroup struct {
	*Client
	t        *testing.T
	sent     []string // since the last call of expect
	open     []uint64 // the submissions without a result
	lastCall uint64
}

func newMovingBroker(t *testing.T) *movingBroker {
	u := &movingBroker{t: t}
	u.a, u.b, u.c = u.newGroup(1), u.newGroup(2), u.newGroup(3)
	return u
}

func (u *movingBroker) newGroup(id entry.GroupID) *playedGroup {
	g := &playedGroup{t: u.t}
	g.Client = NewClient(Config{
		Group: id, Session: 7, Voters: 3, Moves: &u.moves, Remote: link(g.record),
		AfterFunc: func(_ time.Duration, f func()) { u.timers = append(u.timers, f) },
	})
	g.SetLeader("leader", 1)
	g.receive(groupmsg.Accepted{Greeting: g.mu.link.greetings})
	g.sent = nil
	return g
}

func (g *playedGroup) record(m groupmsg.Message) bool {
	text := strings.ToLower(strings.TrimPrefix(fmt.Sprintf("%T", m.Body), "groupmsg."))
	switch body := m.Body.(type) {
	case *groupmsg.Submit:
		text, g.open = describeOps(body.Ops), append(g.open, body.Seq)
	case groupmsg.Limit:
		if body.Prefetch == 0 { // It only says that the channel is open.
			return true
		}
		text = fmt.Sprint("limit ", body.Prefetch)
	case groupmsg.DeadLetter:
		text = "reject"
	}
	if named := groupmsg.SubjectOf(m.Body).Messages; len(named) > 0 {
		text += fmt.Sprint(named)
	}
	g.sent, g.lastCall = append(g.sent, text), max(g.lastCall, m.Call)
	return true
}

// describeOps names each op, with the queues of a publish, or with the messages of a settlement.
func describeOps(ops []byte) string {
	var b queue.Batch
	var all []string
	_ = b.Open(queue.AppendSubmission(queue.AppendBatch(nil, 1), 1, 1, ops)) // The test would see no ops.
	b.NextSubmission()
	for op := (queue.Op{}); b.NextOp(&op); {
		text := op.Kind.String()
		if op.Kind != queue.Enqueue {
			all = append(all, text+fmt.Sprint(op.Ranges))
			continue
		}
		for i := range op.Queues() {
			text += fmt.Sprint(" ", op.QueueAt(i))
		}
		all = append(all, text)
	}
	return strings.Join(all, " + ")
}

func (g *playedGroup) receive(b groupmsg.Body) {
	g.Receive("leader", groupmsg.Message{Group: g.Group, Term: 1, Body: b})
}

// answer answers the latest call.
func (g *playedGroup) answer(r *groupmsg.Reply) {
	g.Receive("leader", groupmsg.Message{Group: g.Group, Term: 1, Call: g.lastCall, Body: r})
}

// apply completes the oldest submission.
func (g *playedGroup) apply(results ...queue.OpResult) {
	seq := g.open[0]
	g.open = g.open[1:]
	g.receive(groupmsg.Results{{Seq: seq, Outcome: raftgroup.Outcome{Index: 9, Ops: results}}})
}

func (g *playedGroup) expect(want ...string) {
	g.t.Helper()
	if !slices.Equal(g.sent, want) {
		g.t.Errorf("group %d has got %q, want %q", g.Group, g.sent, want)
	}
	g.sent = nil
}

func (u *movingBroker) tell(a ...any) { u.told = append(u.told, fmt.Sprint(a...)) }

func (u *movingBroker) expectTold(want ...string) {
	u.t.Helper()
	if !slices.Equal(u.told, want) {
		u.t.Errorf("the callbacks have got %q, want %q", u.told, want)
	}
	u.told = nil
}

func (u *movingBroker) fireTimers() {
	timers := u.timers
	u.timers = nil
	for _, f := range timers {
		f()
	}
}

func (u *movingBroker) hold(at *playedGroup) { u.moves.Hold(moving, at.Client) }

func (u *movingBroker) transfer(from, to *playedGroup) {
	u.moves.Transfer(moving, from.Client, to.Client)
}

func (u *movingBroker) release(from, to *playedGroup) {
	u.moves.Release(moving, from.Client, to.Client)
}

func (u *movingBroker) attach(at *playedGroup) {
	to := &Receiver{Deliver: func(list []queue.Delivery, from entry.GroupID, _ uint32) {
		u.tell("message ", list[0].Message, " from ", from)
	}}
	at.Attach(queue.Consumer{ID: 5, Channel: 1, Queue: moving}, to, func(err error) { u.tell("attached ", err) })
}

func (g *playedGroup) deliver(id entry.MessageID) {
	g.receive(groupmsg.Deliver{Deliveries: []queue.Delivery{{Consumer: 5, Channel: 1, Queue: moving, Message: id}}})
}

// newConsumingBroker returns a broker whose consumer has the unacked messages 1 and 2 from group A.
func newConsumingBroker(t *testing.T) *movingBroker {
	u := newMovingBroker(t)
	u.attach(u.a)
	u.a.answer(groupmsg.NewReply(nil))
	u.a.deliver(1)
	u.a.deliver(2)
	u.a.sent, u.told = nil, nil
	return u
}

func only(id entry.MessageID) []entry.Range { return []entry.Range{{First: id, Last: id}} }

func (g *playedGroup) ack(id entry.MessageID) {
	g.Submit(&Submission{Ops: queue.AppendSettle(nil, moving, only(id)), Settlements: []groupmsg.Settlement{{Channel: 1, Queue: moving, Ranges: only(id)}}})
}

func (g *playedGroup) purge() { g.Call(groupmsg.Purge{Queue: moving}, func(*groupmsg.Reply) {}) }

func TestHeldRequestsKeepTheirOrderAcrossClients(t *testing.T) {
	for _, isCancelled := range []bool{false, true} {
		u := newMovingBroker(t)
		u.hold(u.a)
		u.a.ack(1)
		u.b.purge()
		u.a.Get(moving, 1, false, func(GetReply) {})
		u.b.ack(2)
		u.a.Call(groupmsg.Purge{Queue: staying}, func(*groupmsg.Reply) {})
		u.a.expect("purge")
		u.b.expect()
		home, other := u.b, u.a
		if isCancelled {
			home, other = u.a, u.b
		}
		u.release(u.a, home)
		other.ack(3)
		home.expect("settle[{1 1}]", "purge", "get", "settle[{2 2}]", "settle[{3 3}]")
		other.expect()
	}
}

func TestARequestDoesNotOvertakeThoseThatAreBeingReleased(t *testing.T) {
	u := newMovingBroker(t)
	u.hold(u.a)
	u.a.Get(moving, 1, false, func(GetReply) { u.a.ack(2) }) // The channel ends, so this callback runs in the release.
	u.a.ack(1)
	u.a.CloseChannel(1, func() {})
	u.fireTimers()
	u.release(u.a, u.b)
	u.b.expect("settle[{1 1}]", "settle[{2 2}]")
}

func TestAConsumerAndItsUnackedMessagesFollowTheirQueue(t *testing.T) {
	u := newConsumingBroker(t)
	u.a.Limit(1, 9)
	u.a.expect("limit 9")
	u.hold(u.a)
	u.a.ack(1)
	u.a.Credit(5, 2, nil)
	u.transfer(u.a, u.b)
	u.b.expect("attach[{1 2}]", "limit 9")
	u.a.deliver(3) // The new group doesn't know of this delivery, and repeats it.
	u.release(u.a, u.b)
	u.b.expect("settle[{1 1}]", "credit")
	u.b.deliver(3)
	u.expectTold("message 3 from 2")

	u.a.Limit(1, 4)
	u.a.Detach(5, func() { u.tell("detached") })
	u.b.answer(groupmsg.NewReply(nil))
	u.expectTold("detached")
	u.a.CloseChannel(1, func() { u.tell("closed") })
	u.a.expect("limit 4", "close")
	u.b.expect("limit 4", "detach", "requeue[{2 3}]", "close")
	u.a.answer(groupmsg.NewReply(nil))
	u.expectTold()
	u.b.answer(groupmsg.NewReply(nil))
	u.expectTold("closed")
	if u.a.HasChannels() || u.b.HasChannels() || len(u.a.mu.consumers.moved) > 0 {
		t.Error("a Client keeps state of the closed channel, want none")
	}
}

func TestAConsumerFollowsItsQueueOnAndBack(t *testing.T) {
	u := newConsumingBroker(t)
	path := []*playedGroup{u.a, u.b, u.c, u.a, u.b}
	for i, to := range path[1:] {
		id := entry.MessageID(i + 1)
		u.hold(path[i])
		u.a.ack(id)
		u.release(path[i], to) // The broker has missed the step before.
		to.deliver(id + 2)
		to.expect(fmt.Sprintf("attach[{%d %d}]", id, id+1), fmt.Sprintf("settle[{%d %d}]", id, id))
		u.expectTold(fmt.Sprint("message ", id+2, " from ", to.Group))
	}
	u.a.CloseChannel(1, func() {})
	u.b.expect("requeue[{5 6}]", "close")
	if u.a.HasChannels() || u.b.HasChannels() || u.c.HasChannels() {
		t.Error("a Client keeps the closed channel, want none")
	}
}

func TestAChannelEndsAfterItsHeldAcks(t *testing.T) {
	for _, isTransferred := range []bool{false, true} {
		u := newConsumingBroker(t)
		u.hold(u.a)
		if isTransferred {
			u.transfer(u.a, u.b)
		}
		u.a.ack(1)
		u.a.CloseChannel(1, func() {})
		u.release(u.a, u.b)
		u.fireTimers()
		u.a.expect("close")
		u.b.expect("attach[{1 2}]", "settle[{1 1}]", "requeue[{2 2}]", "close")
	}
}

// A partitioned broker doesn't learn of the hold's end.
func TestAChannelEndsDuringAnEndlessHold(t *testing.T) {
	u := newConsumingBroker(t)
	u.hold(u.a)
	u.a.Get(moving, 1, false, func(r GetReply) { u.tell("found ", r.Found) })
	u.a.CloseChannel(1, func() {})
	u.a.expect()
	u.fireTimers()
	u.a.expect("requeue[{1 2}]", "close")
	u.release(u.a, u.b)
	u.b.expect()
	u.expectTold("found false")
}

func TestAGetThatHasFollowedItsQueueIsRequeuedWithItsChannel(t *testing.T) {
	u := newMovingBroker(t)
	u.release(u.a, u.b)
	u.a.Get(moving, 1, false, func(r GetReply) { u.tell("from ", r.Group) })
	u.b.answer(groupmsg.Got{Deliveries: []queue.Delivery{{Channel: 1, Queue: moving, Message: 4}}}.Reply())
	u.expectTold("from 2")
	u.a.CloseChannel(1, func() {})
	u.b.expect("get", "requeue[{4 4}]", "close")
}

func TestAPendingRejectionIsRepeatedInTheNewGroup(t *testing.T) {
	u := newConsumingBroker(t)
	u.a.DeadLetter(1, &topology.Queue{ID: moving}, only(1), func() { u.tell("dead-lettered") })
	u.a.CloseChannel(1, func() {})
	u.a.expect("reject[{1 1}]", "requeue[{2 2}]", "close")
	u.release(u.a, u.b)
	u.b.answer(groupmsg.NewReply(nil))
	u.b.expect("unacked[{1 1}]", "reject[{1 1}]", "close")
	u.expectTold("dead-lettered")
	if u.a.HasChannels() || u.b.HasChannels() {
		t.Error("a Client keeps the closed channel, want none")
	}
}

func TestACallForAFrozenQueueIsRepeated(t *testing.T) {
	u := newMovingBroker(t)
	u.a.Call(groupmsg.Purge{Queue: moving}, func(m *groupmsg.Reply) { u.tell(m.Err()) })
	u.a.answer(groupmsg.NewReply(groupmsg.ErrMoved))
	u.fireTimers()
	u.a.expect("purge", "purge")
	u.a.answer(groupmsg.NewReply(groupmsg.ErrMoved))
	u.release(u.a, u.b)
	u.fireTimers()
	u.a.expect()
	u.b.expect("purge")
	u.b.answer(groupmsg.NewReply(nil))
	u.expectTold("<nil>")
}

// The leader would take a report for a consumer that its client knows, and deliver before the call has its answer.
func TestAPendingAttachIsNotReportedAsAConsumer(t *testing.T) {
	u := newMovingBroker(t)
	u.attach(u.a)
	u.a.answer(groupmsg.NewReply(groupmsg.ErrMoved))
	u.transfer(u.a, u.b)
	u.b.expect("attach")
	u.b.answer(groupmsg.NewReply(nil))
	u.expectTold("attached <nil>")
}

func TestAWithdrawnCallIsNotSentAfterAHold(t *testing.T) {
	for _, isHeldFirst := range []bool{false, true} {
		u := newMovingBroker(t)
		if isHeldFirst {
			u.hold(u.a)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := u.a.Requests.Purge(ctx, moving); err == nil {
			t.Error("the purge has succeeded, want the context's error")
		}
		u.release(u.a, u.b)
		u.b.expect()
	}
}

func TestAHoldWaitsForTheEarlierRequestsOfItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newConsumingBroker(t)
		u.a.DeadLetter(1, &topology.Queue{ID: moving}, only(1), func() {}) // It may last long, so it doesn't count.
		u.a.Call(groupmsg.Purge{Queue: staying}, func(*groupmsg.Reply) {})
		u.a.purge()
		u.hold(u.a)
		result := make(chan error, 1)
		go func() { result <- u.a.AwaitRequests(t.Context(), moving) }()
		expectWaiting := func(why string) {
			t.Helper()
			synctest.Wait()
			if len(result) > 0 {
				t.Fatalf("BROKEN PROMISE: the wait has ended, want it to wait for %s", why)
			}
		}
		expectWaiting("the earlier submissions")
		u.a.apply()
		expectWaiting("the purge")
		u.a.answer(groupmsg.NewReply(nil))
		u.a.apply()
		expectWaiting("a result after the purge's answer")
		u.a.apply()
		testsupport.Must(t, <-result)
	})
}

// The old group must delete an auto-delete queue before it is frozen. The new one would wait for a consumer.
func TestAHoldWaitsForTheEarlierEndOfAChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newMovingBroker(t)
		u.a.CloseChannel(1, func() {})
		u.hold(u.a)
		result := make(chan error, 1)
		go func() { result <- u.a.AwaitRequests(t.Context(), moving) }()
		synctest.Wait()
		u.a.apply()
		synctest.Wait()
		if len(result) > 0 {
			t.Fatal("the wait has ended, want it to wait for the channel's end")
		}
		u.a.answer(groupmsg.NewReply(nil))
		u.a.apply()
		synctest.Wait()
		u.a.apply()
		testsupport.Must(t, <-result)
	})
}

func TestHeldRequestsEndWithTheirQueueOrTheirBroker(t *testing.T) {
	u := newMovingBroker(t)
	u.hold(u.a)
	u.a.purge()
	u.moves.Forget(moving)
	u.a.expect("purge")

	u.hold(u.a)
	u.a.Get(moving, 1, false, func(r GetReply) { u.tell(r.Err) })
	u.submit(publishTo(moving))
	u.a.Stop(raftgroup.ErrStopping)
	u.moves.Stop()
	u.expectTold(raftgroup.ErrStopping.Error(), "[] "+raftgroup.ErrStopping.Error())
}

func TestALocatedBodyIsInTheGroupThatHasAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newMovingBroker(t)
		locate := func() {
			group, ref, found := u.a.Locate(t.Context(), moving, 4)
			u.tell(group, ref, found)
		}
		locate()
		u.release(u.a, u.b)
		go locate()
		synctest.Wait()
		u.b.expect("locate[{4 4}]")
		u.b.answer(groupmsg.Places{Refs: []entry.Ref{{Index: 5, Offset: 6, Size: 7}}}.Reply())
		synctest.Wait()
		u.expectTold("0 {0 0 0} false", "2 {5 6 7} true")
	})
}

// The new group may have given up on this broker's report, and delivered the messages to others.
func TestAPauseDuringAHoldMakesTheNewGroupDecideOnOwnership(t *testing.T) {
	u := newConsumingBroker(t)
	detector := pause.New(time.Now)
	u.a.Pause, u.b.Pause = detector, detector
	expect := func(id entry.MessageID, want Ownership) {
		t.Helper()
		if got := u.a.OwnershipOf(OwnershipKey{1, moving}, id, 0, detector.Epoch()); got != want {
			t.Errorf("the ownership of message %d is %d, want %d", id, got, want)
		}
	}
	u.hold(u.a)
	detector.Assume()
	u.b.Tick()
	u.b.answer(groupmsg.NewReply(nil)) // The session with the new group has survived.
	expect(1, Unknown)
	u.release(u.a, u.b)
	expect(1, Unknown)
	u.b.receive(groupmsg.Accepted{Greeting: u.b.mu.link.greetings})
	u.b.receive(groupmsg.Reassigned{Channel: 1, Queue: moving, Messages: only(1)})
	u.b.receive(groupmsg.Resumed{})
	expect(1, Reassigned)
	expect(2, Owned)
}
