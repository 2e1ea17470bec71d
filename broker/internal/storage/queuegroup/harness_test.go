package queuegroup

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

const linkQueue entry.QueueID = 7

// groupUnderTest is an in-memory group. The test runs each round of the group's loop explicitly.
type groupUnderTest struct {
	*Group
	*raftgroup.Loop
	*gateway.Server
	broker *fakeBroker
}

// fakeBroker is the group's Metadata, and lists the living brokers.
type fakeBroker struct {
	topology *topology.State
	living   []string
	members  []string
	orphaned int // calls of LastConsumerGone and AutoDeleted
}

func (b *fakeBroker) View(f func(*topology.State))                  { f(b.topology) }
func (b *fakeBroker) LastConsumerGone(_ entry.QueueID, then func()) { b.orphaned++; then() }
func (*fakeBroker) TakeLead(*Group)                                 {}
func (*fakeBroker) Expired(entry.QueueID)                           {}
func (*fakeBroker) Deleted(entry.QueueID)                           {}

func (b *fakeBroker) AutoDeleted(q entry.QueueID, _ topology.Fence, then func()) {
	b.LastConsumerGone(q, then)
}

// link is a function that acts as a gateway.Remote. It is called with each message, and always
// reports that it has room for more.
type link func(groupmsg.Message) bool

func (l link) SendTo(_ string, _ byte, m groupmsg.Message) bool { return l(m) }
func (link) HasRoom(string, int) bool                           { return true }

func newGroupUnderTest(t *testing.T, id entry.GroupID, loop raftgroup.Config) groupUnderTest {
	loop.Logger, loop.OnFailure = slog.New(slog.DiscardHandler), func(err error) { t.Error(err) }
	l, order := raftgroup.New(loop), raftgroup.NewMemoryLog()
	l.SetConsensus(order)
	broker := &fakeBroker{topology: topology.New()}
	server := gateway.NewServer(l, id, func() []string { return broker.living })
	return groupUnderTest{New(Config{
		ID: id, Loop: l, Server: server, State: queue.NewMachine(), Bodies: replica.MemoryBodies{Log: order}, Counters: &counting.Counters{},
		Metadata: broker, AnnounceLead: func(uint64) {}, MayHaveClients: func() []string { return broker.members },
	}), l, server, broker}
}

// leaderUnderTest is a groupUnderTest with gateways whose links the test can break.
type leaderUnderTest struct {
	groupUnderTest
	t         *testing.T
	clock     time.Time
	peers     []*peerUnderTest
	consensus raftgroup.Consensus
}

// peerUnderTest is a broker's gateway with one channel. It records its deliveries.
type peerUnderTest struct {
	*gateway.Client
	leader *leaderUnderTest
	name   string
	holder queue.ChannelID
	to     gateway.Receiver
	// If deaf is set, messages to the peer are dropped. If mute is set, messages from it are dropped.
	deaf, mute bool
	got        []string
	cancels    int
}

func newLeaderUnderTest(t *testing.T, names ...string) *leaderUnderTest {
	return newConfiguredLeader(t, raftgroup.Config{}, names...)
}

func newLeaderWithTwoPeers(t *testing.T) (u *leaderUnderTest, b1, b2 *peerUnderTest) {
	u = newLeaderUnderTest(t, "b1", "b2")
	return u, u.peers[0], u.peers[1]
}

func newConfiguredLeader(t *testing.T, loop raftgroup.Config, names ...string) *leaderUnderTest {
	u := &leaderUnderTest{t: t, clock: time.Unix(1000, 0)}
	loop.Now = func() time.Time { return u.clock }
	u.groupUnderTest = newGroupUnderTest(t, 1, loop)
	u.setConsensus(u.Replica.Bodies.(replica.MemoryBodies).Log)
	u.run()
	u.clock = u.clock.Add(2 * loop.ReadLease) // A new leader waits for former leases.
	u.run()
	u.broker.members = names
	for i, name := range names {
		p := &peerUnderTest{leader: u, name: name, holder: queue.ChannelID(10 * (i + 1))}
		p.to.Deliver = func(deliveries []queue.Delivery, _ entry.GroupID, _ uint32) {
			for _, d := range deliveries {
				p.take(d)
			}
		}
		p.to.Cancelled = func(queue.ConsumerID, bool) { p.cancels++ }
		p.start(entry.SessionID(i + 1))
		u.peers = append(u.peers, p)
	}
	u.run()
	u.peers[0].Submit(&gateway.Submission{Ops: queue.AppendCreate(raftgroup.TakeOps(), linkQueue, queue.Settings{Vhost: "/", Name: "q"})})
	u.run()
	return u
}

// start begins a new session, as a restarted broker does.
func (p *peerUnderTest) start(session entry.SessionID) {
	p.Client = gateway.NewClient(gateway.Config{Group: 1, Session: session, Voters: 1})
	p.Now = p.leader.Now
	answer := func(m groupmsg.Message) bool {
		if !p.deaf {
			p.Receive("leader", m)
		}
		return true
	}
	p.Remote = link(func(m groupmsg.Message) bool {
		return p.mute || p.leader.Call(func() { p.leader.Server.Receive(p.name, answer, m) })
	})
	p.SetLeader("leader", 1)
}

func (p *peerUnderTest) take(d queue.Delivery) {
	text := fmt.Sprint(d.Message)
	if d.Redelivered {
		text += "r"
	}
	p.got = append(p.got, text)
}

func (p *peerUnderTest) consume(id queue.ConsumerID, change ...func(*queue.Consumer)) {
	c := queue.Consumer{ID: id, Channel: p.holder, Queue: linkQueue, MaxUnwritten: 10}
	for _, f := range change {
		f(&c)
	}
	p.Attach(c, &p.to, func(err error) {
		if err != nil {
			p.leader.t.Error(err)
		}
	})
}

func (p *peerUnderTest) ask() {
	p.Get(linkQueue, p.holder, false, func(r gateway.GetReply) {
		if r.Found {
			p.take(r.Delivery)
		} else {
			p.got = append(p.got, "empty")
		}
	})
}

// settle acks messages. If its first argument is true, it requeues them instead.
func (p *peerUnderTest) settle(back bool, ids ...entry.MessageID) {
	var ranges []entry.Range
	for _, id := range ids {
		ranges = entry.AppendID(ranges, id)
	}
	ops := raftgroup.TakeOps()
	if back {
		ops = queue.AppendRequeue(ops, linkQueue, ranges)
	} else {
		ops = queue.AppendSettle(ops, linkQueue, ranges)
	}
	p.Submit(&gateway.Submission{Ops: ops, NoTimeout: true, Settlements: []groupmsg.Settlement{{Channel: p.holder, Queue: linkQueue, Ranges: ranges, Requeued: back}}})
}

// expect checks the ids delivered since the last call. The suffix "r" marks a redelivery.
func (p *peerUnderTest) expect(want string) {
	p.leader.t.Helper()
	p.leader.run()
	if got := strings.Join(p.got, " "); got != want {
		p.leader.t.Errorf("%s got %q, want %q", p.name, got, want)
	}
	p.got = nil
}

// resets breaks the link between the leader and the peer, and notifies both ends.
func (p *peerUnderTest) resets() {
	p.leader.Server.LaneBroken(p.name)
	p.LaneBroken("leader")
}

// returns reconnects the peer.
func (p *peerUnderTest) returns() {
	p.deaf, p.mute = false, false
	p.LaneRestored("leader")
	p.leader.run()
}

func (u *leaderUnderTest) setConsensus(c raftgroup.Consensus) {
	u.consensus = c
	u.SetConsensus(c)
}

// setCluster gives a cluster to each part that uses one.
func (u *leaderUnderTest) setCluster(c Cluster) {
	u.config.Cluster, u.early.cluster, u.deliveries.cluster, u.turns.cluster, u.resumptions.cluster = c, c, c, c, c
}

// run runs rounds until the group is idle.
func (u *leaderUnderTest) run() {
	u.t.Helper()
	for range 1000 {
		if !u.Round() && !u.Woken() {
			return
		}
	}
	u.t.Fatal("the group never becomes idle")
}

func (u *leaderUnderTest) publish(n int) {
	for range n {
		u.peers[0].Submit(&gateway.Submission{Ops: publishOps()})
	}
	u.run()
}

func publishOps() []byte {
	return append(queueargs.AppendPublish(raftgroup.TakeOps(), []entry.QueueID{linkQueue}, nil, nil, []byte{0, 0}, 1), 'x')
}

func (u *leaderUnderTest) expectLeft(ready, unacked uint64) {
	u.t.Helper()
	u.run()
	if r, h := u.Replica.Dispatcher.Ready(linkQueue), u.Replica.Dispatcher.Unacked(linkQueue); r != ready || h != unacked {
		u.t.Errorf("the queue has %d ready and %d unacked messages, want %d and %d", r, h, ready, unacked)
	}
}

func prefetch(n uint32) func(*queue.Consumer) {
	return func(c *queue.Consumer) { c.Prefetch = n }
}

func withoutAcks(c *queue.Consumer) { c.NoAck = true }

// forget makes the leader drop a peer. First it calls the given function, which may send acks or
// requeues; the leader does not receive them. The peer is then in the same situation as after a
// change of leader.
func (u *leaderUnderTest) forget(p *peerUnderTest, settle func()) {
	p.mute = true
	settle()
	p.LaneBroken("leader")
	u.BrokerLost(p.name)
	u.run()
	p.mute = false
}

// stalledConsensus takes no proposals while it is stalled.
type stalledConsensus struct {
	raftgroup.Consensus
	stalled bool
}

// makeStallable lets the test stall the leader's consensus.
func (u *leaderUnderTest) makeStallable() *stalledConsensus {
	order := &stalledConsensus{Consensus: u.consensus}
	u.setConsensus(order)
	return order
}

func (o *stalledConsensus) Propose(payload []byte) (uint64, error) {
	if o.stalled {
		return 0, raftgroup.ErrNotLeader
	}
	return o.Consensus.Propose(payload)
}

func (o *stalledConsensus) ReadConfirmed() uint64 {
	if o.stalled {
		return 0
	}
	return o.Consensus.ReadConfirmed()
}

// laterConsensus lets the same broker lead in a later term, to simulate a new leader.
type laterConsensus struct {
	raftgroup.Consensus
	term uint64
}

func (o *laterConsensus) LeaderTerm() uint64 { return o.term }

// leadsAnew starts a new term, as if another broker had become the leader.
func (u *leaderUnderTest) leadsAnew(living ...string) {
	u.consensus.(*laterConsensus).term++
	u.broker.living = living
	u.run()
}

// deposedConsensus simulates a leader that has been replaced. It first stalls proposals, and later
// learns that it is deposed.
type deposedConsensus struct {
	stalledConsensus
	deposed bool
}

func (o *deposedConsensus) LeaderTerm() uint64 {
	if o.deposed {
		return 0
	}
	return o.Consensus.LeaderTerm()
}

// newQueue is the id of a queue that is declared while the leader under test is partitioned.
const newQueue = linkQueue + 1

func create(q entry.QueueID) []byte {
	return queue.AppendCreate(raftgroup.TakeOps(), q, queue.Settings{Vhost: "/", Name: "new"})
}

// heldConsensus commits no proposals while the test holds it back.
type heldConsensus struct {
	raftgroup.Consensus
	held bool
}

func (o *heldConsensus) Advance(apply replicate.Apply) (more bool, err error) {
	if o.held {
		return false, nil
	}
	return o.Consensus.Advance(apply)
}

func (*fakeBroker) Settings(q *topology.Queue) queue.Settings {
	return queueargs.Defaults{}.Settings(q)
}

func (b *fakeBroker) FormatLevel() (level uint64) {
	b.View(func(state *topology.State) { level = state.FormatLevel() })
	return level
}
