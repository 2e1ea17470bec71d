package deadletter_test

import (
	"context"
	"log/slog"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// workerTest holds a worker, a set of in-memory groups, and a topology that the test can change. This
// broker leads all the groups.
type workerTest struct {
	t        *testing.T
	worker   *deadletter.Worker
	room     *room.Gate
	groups   map[entry.GroupID]*queuegroup.Group
	gateways map[entry.GroupID]*gateway.Client
	topology struct {
		sync.RWMutex
		state *topology.State
	}
	published byte // number of messages so far; also the next message's body
}

// newWorkerTest starts a worker with the given number of groups, numbered from 1. If change is not
// nil, it may modify the worker's configuration.
func newWorkerTest(t *testing.T, groups int, change func(*workerTest, *deadletter.Config)) *workerTest {
	u := &workerTest{t: t, groups: make(map[entry.GroupID]*queuegroup.Group), gateways: make(map[entry.GroupID]*gateway.Client)}
	u.topology.state = topology.New()
	config := deadletter.Config{
		View: u.View, Refresh: func(context.Context) error { return nil }, Bodies: groupBodies{u},
		MayLag:  func() bool { return false },
		Gateway: func(id entry.GroupID) *gateway.Client { return u.gateways[id] }, Logger: slog.New(slog.DiscardHandler),
	}
	if change != nil {
		change(u, &config)
	}
	u.worker, u.room = deadletter.New(config), config.Room
	for id := range groups {
		u.open(entry.GroupID(id + 1))
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { u.worker.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		running.Wait()
		for id, g := range u.groups {
			g.Loop().Stop()
			u.gateways[id].Stop(raftgroup.ErrStopping)
		}
	})
	return u
}

// open starts a group, with this broker's gateway to it.
func (u *workerTest) open(id entry.GroupID) {
	const self = "b1"
	logger := slog.New(slog.DiscardHandler)
	l, order := raftgroup.New(raftgroup.Config{Logger: logger, OnFailure: func(err error) { u.t.Error(err) }}), raftgroup.NewMemoryLog()
	l.SetConsensus(order)
	server := gateway.NewServer(l, id, func() []string { return []string{self} })
	servers := &base.Table[entry.GroupID, *gateway.Server]{}
	servers.Put(id, server)
	w := gateway.NewClient(gateway.Config{Group: id, Session: 1, Voters: 1, Self: self, Local: servers})
	u.gateways[id] = w
	u.groups[id] = queuegroup.New(queuegroup.Config{
		ID: id, Loop: l, Server: server, State: queue.NewMachine(), Bodies: replica.MemoryBodies{Log: order},
		Metadata: u, DeadLetters: u.worker, Room: u.room, Counters: &counting.Counters{},
		MayHaveClients: func() []string { return []string{self} },
		AnnounceLead:   func(term uint64) { w.SetLeader(self, term) },
	})
	go l.Run()
	if err := w.AwaitLeader(u.t.Context()); err != nil {
		u.t.Fatal(err)
	}
}

func (u *workerTest) View(f func(*topology.State)) {
	u.topology.RLock()
	defer u.topology.RUnlock()
	f(u.topology.state)
}

// groupBodies reads messages from the memory of their groups.
type groupBodies struct{ u *workerTest }

func (b groupBodies) Content(g entry.GroupID, ref entry.Ref) (entry.Content, error) {
	payload, _ := b.u.groups[g].Replica.Bodies.Recent(ref.Index)
	return entry.ParseContent(payload[ref.Offset : ref.Offset+ref.Size])
}

func (groupBodies) Release() {}

// declare declares a queue in a group.
func (u *workerTest) declare(g entry.GroupID, name string, arguments amqp.Table) entry.QueueID {
	u.t.Helper()
	q := &topology.Queue{Vhost: "/", Name: name, Durable: true, Type: "quorum", Arguments: arguments, Group: g}
	u.View(func(s *topology.State) { q.ID = entry.QueueID(s.Applied() + 1) })
	if _, err := u.gateways[g].SubmitAndWait(u.t.Context(), queue.AppendCreate(raftgroup.TakeOps(), q.ID, queueargs.Settings(q))); err != nil {
		u.t.Fatal(err)
	}
	u.change(topology.AppendDeclareQueue(nil, q))
	return q.ID
}

// change applies ops to the topology. It takes the results of the function that has encoded them.
func (u *workerTest) change(ops []byte, err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
	u.topology.Lock()
	defer u.topology.Unlock()
	s := u.topology.state
	payload := topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, s.Applied()+1, ops)
	if err := s.Apply(s.Applied()+1, payload, new(topology.Effects)); err != nil {
		u.t.Fatal(err)
	}
}

// deadTo returns the arguments of a queue that dead-letters to the named queue.
func deadTo(name string) amqp.Table {
	return amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": name}
}

// reject publishes a message to a queue of group 1 and rejects the message. It returns once the
// leader has the rejection. The returned channel is closed when the gateway learns that the message
// is dead-lettered.
func (u *workerTest) reject(id entry.QueueID) (done chan struct{}) {
	u.t.Helper()
	return u.rejectIn(1, id)
}

func (u *workerTest) rejectIn(g entry.GroupID, id entry.QueueID) (done chan struct{}) {
	u.t.Helper()
	const channel = queue.ChannelID(1)
	w, ctx := u.gateways[g], u.t.Context()
	publish := queueargs.AppendPublish(raftgroup.TakeOps(), []entry.QueueID{id}, nil, []byte("q"), []byte{0, 0}, 1)
	if _, err := w.SubmitAndWait(ctx, append(publish, u.published)); err != nil {
		u.t.Fatal(err)
	}
	u.published++
	got, done := make(chan queue.Delivery, 1), make(chan struct{})
	w.Get(id, channel, false, func(r gateway.GetReply) { got <- r.Delivery })
	m := (<-got).Message
	w.DeadLetter(channel, &topology.Queue{ID: id}, []entry.Range{{First: m, Last: m}}, func() { close(done) })
	if _, err := w.Requests.Count(ctx, id); err != nil {
		u.t.Fatal(err)
	}
	return done
}

// expect checks a queue's counts.
func (u *workerTest) expect(g entry.GroupID, id entry.QueueID, ready, unacked uint64) {
	u.t.Helper()
	if c, err := u.gateways[g].Requests.Count(u.t.Context(), id); err != nil || c.Ready != ready || c.Unacked != unacked {
		u.t.Errorf("the queue has %d ready and %d unacked messages, want %d and %d (error: %v)", c.Ready, c.Unacked, ready, unacked, err)
	}
}

func (*workerTest) TakeLead(*queuegroup.Group)                    {}
func (*workerTest) LastConsumerGone(_ entry.QueueID, then func()) { then() }
func (*workerTest) Expired(entry.QueueID)                         {}
func (*workerTest) Deleted(entry.QueueID)                         {}

func (*workerTest) Settings(q *topology.Queue) queue.Settings {
	return queueargs.Defaults{}.Settings(q)
}

func (u *workerTest) FormatLevel() (level uint64) {
	u.View(func(state *topology.State) { level = state.FormatLevel() })
	return level
}

func (*workerTest) AutoDeleted(_ entry.QueueID, _ topology.Fence, then func()) { then() }
