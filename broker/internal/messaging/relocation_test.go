package messaging

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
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

// changingTopology is a Metadata whose topology the test changes.
type changingTopology struct{ *fakes.Backend }

func (m changingTopology) Version() uint64     { return m.Topology.Applied() }
func (m changingTopology) Relocations() uint64 { return m.Topology.Applied() }

// servingGroup records its submissions and its last consumer.
type servingGroup struct {
	recordingGroup
	consumer queue.Consumer
	receiver *gateway.Receiver
	getReply gateway.GetReply
}

func (g *servingGroup) Get(_ entry.QueueID, _ queue.ChannelID, _ bool, done func(gateway.GetReply)) {
	done(g.getReply)
}

func (g *servingGroup) Attach(c queue.Consumer, to *gateway.Receiver, done func(error)) {
	g.consumer = c
	g.receiver = to
	done(nil)
}

func (*servingGroup) Detach(_ queue.ConsumerID, done func())      { done() }
func (*servingGroup) Limit(queue.ChannelID, uint32)               {}
func (*servingGroup) Precedence(queue.ConsumerID) uint64          { return 5 }
func (*servingGroup) Credit(queue.ConsumerID, int, []entry.Range) {}

// movingQueue is a channel whose queue "q" has the id 1, and moves from group 1 to group 2.
type movingQueue struct {
	textPeer
	t         *testing.T
	state     *topology.State
	groups    [3]servingGroup // by id
	ch        *Channel
	received  Delivery // the last one
	committed bool
}

func newMovingQueue(t *testing.T) *movingQueue {
	u := &movingQueue{t: t, state: fakes.WithQueue(t, "q")}
	u.change(topology.AppendRaiseFormatLevel(nil, topology.FormatLevel))
	s := newTestService(nil, nil)
	s.useMetadata(changingTopology{&fakes.Backend{Topology: u.state}})
	s.config.Group = func(id entry.GroupID) Group { return &u.groups[id] }
	s.config.SyncsAlways = true
	s.SetReplicas(5, 5)
	var err error
	u.ch, err = newClient(s, new(bytes.Buffer)).OpenChannel(1, u)
	testsupport.Must(t, err)
	return u
}

func (u *movingQueue) AppendDelivery(dst []byte, d Delivery) []byte {
	u.received = d
	u.received.Properties = bytes.Clone(d.Properties)
	return dst
}

func (u *movingQueue) change(ops []byte) {
	index := u.state.Applied() + 1
	payload := topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops)
	testsupport.Must(u.t, u.state.Apply(index, payload, new(topology.Effects)))
}

func (u *movingQueue) step(to topology.Home) {
	q := u.state.QueueByID(1)
	u.change(topology.AppendRelocationStep(nil, q.ID, q.Epoch, q.Home(), to))
	if now := u.state.QueueByID(1).Home(); now != to {
		u.t.Fatalf("the queue's home is %+v, want %+v", now, to)
	}
}

func (u *movingQueue) setMove(m topology.Move) {
	u.change(topology.AppendSetMove(nil, 1, u.state.QueueByID(1).Epoch, m))
}

func (u *movingQueue) hold() {
	u.setMove(topology.Move{To: 2})
	u.step(topology.Home{Group: 1, Next: 2})
	u.groups[1].hasLostQueues = true
}

func (u *movingQueue) move() {
	u.hold()
	u.setMove(topology.Move{To: 2, HandedOver: true})
	u.step(topology.Home{Group: 2})
}

// send lets a group deliver a message to the consumer, which has attached to group 1.
func (u *movingQueue) send(from entry.GroupID, id entry.MessageID) {
	g := &u.groups[1]
	g.receiver.Deliver([]queue.Delivery{{Consumer: g.consumer.ID, Channel: g.consumer.Channel, Queue: 1, Message: id}}, from, 0)
}

// deliver lets a group deliver a message to the consumer, and returns what the client gets.
func (u *movingQueue) deliver(from entry.GroupID) Delivery {
	u.send(from, 1)
	c := u.ch.conn
	batch, _ := take(c, outgoing{})
	testsupport.Must(u.t, newWriter(u.t.Context(), c).write(&batch))
	return u.received
}

// Regression: a delivery from the former group waited for the shared prefetch, and came after the answer to Cancel.
func TestNoDeliveryOfAMovedQueueFollowsItsCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newMovingQueue(t)
		c := u.ch.conn
		u.ch.SetSharedPrefetch(1)
		testsupport.Must(t, u.ch.Consume(t.Context(), ConsumerSpec{Queue: "q", Tag: "c"}, func(string) {}))
		u.ch.Await()
		u.deliver(1)
		u.send(1, 2)
		u.move()
		defer c.supervisor.stop()

		u.ch.Cancel("c", true)
		batch, _ := take(c, outgoing{})
		if got := batch.Deliveries; len(got) != 2 || got[0].message != 2 || !got[1].isEnd {
			t.Errorf("the client gets %+v, want message 2, and then the consumer's end", got)
		}
	})
}

// Regression: the new group delivered a whole prefetch, while the client still held the former group's messages.
func TestAConsumerKeepsItsPrefetchWhenItsQueueMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newMovingQueue(t)
		c := u.ch.conn
		w := newWriter(t.Context(), c)
		expectLast := func(when string, want entry.MessageID) {
			t.Helper()
			batch, _ := take(c, outgoing{})
			testsupport.Must(t, w.write(&batch))
			if got := u.received.Message; got != want {
				t.Fatalf("%s, the client's last message is %d, want %d", when, got, want)
			}
		}
		u.ch.SetPrefetch(2)
		testsupport.Must(t, u.ch.Consume(t.Context(), ConsumerSpec{Queue: "q", Tag: "c"}, func(string) {}))
		u.ch.Await()
		u.deliver(1)
		u.move()
		defer c.supervisor.stop()

		for id := entry.MessageID(2); id <= 5; id++ {
			u.send(2, id)
		}
		expectLast("after the move", 2)
		testsupport.Must(t, u.ch.Settle(1, false, Acked))
		expectLast("after an ack", 3)
		u.ch.Cancel("c", true)
		expectLast("after the cancel", 5)
	})
}

// An exactly-once link recognizes the messages that it has passed by their identities.
func TestAConsumerKeepsItsTermsWhenItsQueueMoves(t *testing.T) {
	for _, spec := range []ConsumerSpec{
		{Queue: "q", Tag: "plain"},
		{Queue: "q", Tag: "link", Arguments: amqp.Table{entry.IdentityKey: true}},
		{Queue: "q", Tag: "special", NoAck: true, Exclusive: true, Arguments: amqp.Table{"x-priority": int32(3)}},
	} {
		synctest.Test(t, func(t *testing.T) {
			u := newMovingQueue(t)
			u.ch.prefetch.perConsumer.Store(9)
			testsupport.Must(t, u.ch.Consume(t.Context(), spec, func(string) {}))
			u.ch.Await()
			u.move()
			defer u.ch.conn.supervisor.stop()

			d := u.deliver(2)
			identified := bytes.Contains(d.Properties, []byte(entry.IdentityKey))
			if asked := spec.Arguments[entry.IdentityKey] == true; identified != asked || d.Consumer != spec.Tag {
				t.Errorf("after the move, consumer %q gets a delivery for %q with identity: %v; want its own tag, and identity: %v",
					spec.Tag, d.Consumer, identified, asked)
			}
		})
	}
}

// commit publishes to the queue in group 1, and to another queue that stays in group 2. It commits after
// the move, and returns the only submission.
func (u *movingQueue) commit(moved, other replicate.Quorum, o queueargs.PublishOptions, mandatory bool) *gateway.Submission {
	t, s := u.t, &u.ch.conn.submitter
	testsupport.Must(t, u.ch.EnableTransactions())
	first := &routing.Route{Targets: []routing.Target{{Buffer: s.buffer(1), Queues: []entry.QueueID{1}, Quorum: moved}}}
	u.ch.Publisher.incoming = incoming{mandatory: mandatory, Publish: routing.Publish{Options: o}}
	testsupport.Must(t, u.ch.transactions.open.publish(&u.ch.Publisher, first, []byte{0, 0}, nil))
	second := &routing.Route{Targets: []routing.Target{{Buffer: s.buffer(2), Queues: []entry.QueueID{2}, Quorum: other}}}
	u.ch.Publisher.incoming = incoming{Publish: routing.Publish{Options: queueargs.PublishOptions{MinQuorum: replicate.QuorumLeader}}}
	testsupport.Must(t, u.ch.transactions.open.publish(&u.ch.Publisher, second, []byte{0, 0}, nil))
	u.move()
	testsupport.Must(t, u.ch.Commit(t.Context(), func() { u.committed = true }))
	synctest.Wait()
	if former, now := u.groups[1].taken, u.groups[2].taken; len(former) != 0 || len(now) != 1 {
		t.Fatalf("the former group has %d submissions and the new one %d, want 0 and 1", len(former), len(now))
	}
	return u.groups[2].taken[0]
}

func TestATransactionKeepsItsAckQuorumWhenItsQueueMoves(t *testing.T) {
	const leader, majority, all = replicate.QuorumLeader, replicate.QuorumMajority, replicate.QuorumAll
	for _, c := range []struct{ moved, header, other, want replicate.Quorum }{
		{majority, leader, leader, majority},
		{leader, leader, majority, majority},
		{all, leader, majority, all},
		{majority, leader, all, all},
		{leader, all, leader, all},
		{leader, leader, leader, leader},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newMovingQueue(t).commit(c.moved, c.other, queueargs.PublishOptions{MinQuorum: c.header}, false)
			if s.Quorum != c.want {
				t.Errorf("with the quorums %+v, the redirected commit waits for the quorum %v", c, s.Quorum)
			}
		})
	}
}

func TestATransactionKeepsItsDelayedAndMandatoryPublishesWhenItsQueueMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newMovingQueue(t)
		delayed := queueargs.PublishOptions{Delay: queue.Delay{For: time.Hour}}
		s := u.commit(replicate.QuorumMajority, replicate.QuorumMajority, delayed, true)
		if !s.Delays {
			t.Error("the redirected commit is not marked as delayed, want the gateway to renew its delay")
		}
		s.Done(raftgroup.Outcome{Index: 1, Ops: []queue.OpResult{{Kind: queue.Enqueue, Code: queue.NoQueue}}})
		u.ch.Await()
		if u.committed {
			t.Error("BROKEN PROMISE: the commit has succeeded although its mandatory message has found no queue")
		}
	})
}

// Only a closing connection gets such a route, because others wait for the end of the hold.
func TestAPublishToAHeldQueueIsRefusedHoweverItsBodyArrives(t *testing.T) {
	for _, pieces := range [][]string{{"ab"}, {"a", "b"}} {
		u := newMovingQueue(t)
		u.ch.conn.service.held.SetLimits(1 << 30)
		p := &u.ch.Publisher
		testsupport.Must(t, u.ch.EnableConfirms())
		testsupport.Must(t, p.BeginPublish(nil, []byte("q"), false))
		testsupport.Must(t, p.SetProperties(amqp.RawProperties{0, 0}, 2))
		p.incoming.Route.Relocating = true
		for _, piece := range pieces {
			testsupport.Must(t, p.AddBody([]byte(piece)))
		}
		u.ch.conn.Flush()
		if len(u.groups[1].taken) > 0 {
			t.Errorf("BROKEN PROMISE: the old group gets a publish whose body has come in %d pieces", len(pieces))
		}
	}
}

func TestARouteFromDuringAHoldIsGoodOnceThatHoldIsCancelled(t *testing.T) {
	u := newMovingQueue(t)
	p := &u.ch.Publisher
	testsupport.Must(t, p.BeginPublish(nil, []byte("q"), false))
	held := *p.incoming.Route
	u.hold()
	held.Relocating = true
	u.step(topology.Home{Group: 1})
	if r := p.parts.router.Follow(&held); r.Relocating || len(r.Targets) != 1 {
		t.Errorf("the route is %+v, want one target and no relocation, or the publish gets a nack", r)
	}
}

// complete answers the only submission, which the given group must have.
func (u *movingQueue) complete(g entry.GroupID, o raftgroup.Outcome) {
	u.t.Helper()
	taken, others := u.groups[g].taken, u.groups[3-g].taken
	if len(taken) != 1 || len(others) > 0 || u.committed {
		u.t.Fatalf("group %d has %d submissions, and the other %d (committed: %t); want 1 and 0, and no answer yet",
			g, len(taken), len(others), u.committed)
	}
	u.groups[g].taken = nil
	taken[0].Done(o)
	synctest.Wait()
}

func (u *movingQueue) expectEnd(committed bool) {
	u.t.Helper()
	if n := len(u.groups[1].taken) + len(u.groups[2].taken); n > 0 || u.committed != committed {
		u.t.Fatalf("got %d more submissions (committed: %t), want none (%t)", n, u.committed, committed)
	}
	u.ch.Await()
}

// That group's gateway lets the ack follow the queue, behind the channel's earlier requests.
func TestAnAckGoesOnlyToTheGroupThatItsConsumerHasUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorker(t)
		w.move()
		w.commit(t.Context(), Acked)
		w.complete(1, raftgroup.Outcome{Index: 1})
		w.expectEnd(true)
	})
}

// holdingGroup answers the end of a channel only when the test lets it, as during a queue's hold.
type holdingGroup struct {
	*servingGroup
	answer func()
}

func (g *holdingGroup) EndChannel(_ queue.ChannelID, _ gateway.Failed, _ bool, done func()) {
	g.answer = done
}

// The hold of one queue ends only after this broker's flushes for all other moves. So a connection that waits for that
// hold must not hold up a flush.
func TestAClosingConnectionHoldsUpNoMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newMovingQueue(t)
		c, g := u.ch.conn, &holdingGroup{servingGroup: &u.groups[1]}
		c.service.config.Group = func(entry.GroupID) Group { return g }
		u.ch.groups = append(u.ch.groups, c.submitter.buffer(1))
		go c.Release()
		synctest.Wait()
		if !c.submitter.hasFlushed(u.state.Applied()) {
			t.Error("a move waits for the closing connection, want it to go on")
		}
		g.answer()
	})
}
