package upgrade

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/oldmove"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// The queue "moving" has switched from the group "former" to the group "home".
const (
	moving       entry.QueueID = 7
	former, home entry.GroupID = 1, 2
)

// cluster holds two groups in memory, and plays their topology and the reader of their bodies.
type cluster struct {
	t        *testing.T
	gateways base.Table[entry.GroupID, *gateway.Client]
	groups   base.Table[entry.GroupID, *queuegroup.Group]
	epoch    uint64

	mu    sync.Mutex
	state *topology.State
}

func (c *cluster) View(f func(*topology.State)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(c.state)
}

func (c *cluster) Commit(ctx context.Context, ops []byte) (raftgroup.Outcome, error) {
	if ctx.Err() != nil {
		return raftgroup.Outcome{}, ctx.Err()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	index := c.state.Applied() + 1
	err := c.state.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops), new(topology.Effects))
	return raftgroup.Outcome{Index: index}, err
}

func (c *cluster) Content(g entry.GroupID, ref entry.Ref) (entry.Content, error) {
	return c.groups.Get(g).Moves.Content(ref)
}

func (*cluster) Session(entry.GroupID, entry.Ref) (entry.SessionID, error)  { return 1, nil }
func (*cluster) Release()                                                   {}
func (*cluster) ReachLowestLevel(context.Context) error                     { return nil }
func (*cluster) FormatLevel() uint64                                        { return topology.LowestLevel }
func (*cluster) TakeLead(*queuegroup.Group)                                 {}
func (*cluster) LastConsumerGone(_ entry.QueueID, then func())              { then() }
func (*cluster) Expired(entry.QueueID)                                      {}
func (*cluster) AutoDeleted(_ entry.QueueID, _ topology.Fence, then func()) { then() }
func (*cluster) Deleted(entry.QueueID)                                      {}
func (*cluster) Settings(q *topology.Queue) queue.Settings                  { return queueargs.Settings(q) }

func (c *cluster) startGroup(id entry.GroupID) {
	const self = "b1"
	loop := raftgroup.New(raftgroup.Config{Logger: slog.New(slog.DiscardHandler), OnFailure: func(err error) { c.t.Error(err) }})
	log := raftgroup.NewMemoryLog()
	loop.SetConsensus(log)
	brokers := func() []string { return []string{self} }
	server := gateway.NewServer(loop, id, brokers)
	servers := &base.Table[entry.GroupID, *gateway.Server]{}
	servers.Put(id, server)
	client := gateway.NewClient(gateway.Config{Group: id, Session: 1, Voters: 1, Self: self, Local: servers})
	c.gateways.Put(id, client)
	c.groups.Put(id, queuegroup.New(queuegroup.Config{
		ID: id, Loop: loop, Server: server, State: queue.NewMachine(), Bodies: replica.MemoryBodies{Log: log}, MayHaveClients: brokers,
		Metadata: c, Counters: &counting.Counters{}, AnnounceLead: func(term uint64) { client.SetLeader(self, term) },
	}))
	go loop.Run()
	c.t.Cleanup(func() {
		loop.Stop()
		client.Stop(raftgroup.ErrStopping)
	})
	testsupport.Must(c.t, client.AwaitLeader(c.t.Context()))
}

func (c *cluster) change(ops []byte) (index uint64) {
	o, err := c.Commit(c.t.Context(), ops)
	testsupport.Must(c.t, err)
	return o.Index
}

func (c *cluster) submit(g entry.GroupID, ops []byte) {
	_, err := c.gateways.Get(g).SubmitAndWait(c.t.Context(), ops)
	testsupport.Must(c.t, err)
}

// publish stores a message after the given ops. Its routing key is its name, and two messages fill a batch.
func (c *cluster) publish(g entry.GroupID, before []byte, name string) {
	body := make([]byte, batchBytes/2)
	c.submit(g, append(queueargs.AppendPublish(before, []entry.QueueID{moving}, nil, []byte(name), []byte{0, 0}, len(body)), body...))
}

// look runs f with a group's state.
func (c *cluster) look(id entry.GroupID, f func(*queue.Machine)) {
	g := c.groups.Get(id)
	_, err := raftgroup.Ask(c.t.Context(), g.Loop(), func() bool {
		f(g.State())
		return true
	})
	testsupport.Must(c.t, err)
}

// newHalfMoved returns a cluster as release 0.6.0 has left it after the first carried message.
func newHalfMoved(t *testing.T) *cluster {
	c := &cluster{t: t, state: topology.New()}
	record := &topology.Queue{ID: moving, Group: former, Vhost: "/", Name: "q", Durable: true}
	declare, err := topology.AppendDeclareQueue(topology.AppendRaiseFormatLevel(nil, 6), record)
	testsupport.Must(t, err)
	c.change(declare)
	c.startGroup(former)
	c.startGroup(home)
	c.submit(former, queue.AppendCreate(nil, moving, queueargs.Settings(record)))
	c.publish(former, queue.AppendDelay(nil, queue.Delay{For: 2 * time.Hour}), "last")
	c.publish(former, queue.AppendDelay(nil, queue.Delay{For: time.Hour}), "later")
	for _, name := range []string{"a", "b", "c"} {
		c.publish(former, nil, name)
	}
	c.submit(former, queue.AppendRequeue(nil, moving, []entry.Range{{First: 2, Last: 2}}))

	held := topology.Home{Group: former, Next: home}
	c.epoch = c.change(topology.AppendRelocationStep(nil, moving, 0, topology.Home{Group: former}, held))
	c.submit(former, oldmove.AppendSeal(nil, moving, c.epoch))
	var takeOver []byte
	c.look(former, func(m *queue.Machine) { takeOver = oldmove.TakeOver(m, moving) })
	c.submit(home, takeOver)
	c.change(topology.AppendRelocationStep(nil, moving, c.epoch, held, topology.Home{Group: home, Former: former}))
	c.publish(home, nil, "new")
	c.publish(home, queue.AppendRelocated(nil, 1, 0, false), "a")
	c.change(topology.AppendRaiseFormatLevel(nil, topology.LowestLevel))
	return c
}

// stepWriter calls a function for each line of a log.
type stepWriter func()

func (w stepWriter) Write(line []byte) (int, error) {
	w()
	return len(line), nil
}

// broker returns a broker that has a replica of each group. It is killed after the given number of steps, unless that is 0.
func (c *cluster) broker(steps int) Broker {
	ctx, kill := context.WithCancel(c.t.Context())
	c.t.Cleanup(kill)
	var mu sync.Mutex
	count := func() {
		mu.Lock()
		defer mu.Unlock()
		if steps--; steps == 0 {
			kill()
		}
	}
	spawn := func(f func()) bool {
		go f()
		return true
	}
	logger := slog.New(slog.NewTextHandler(stepWriter(count), &slog.HandlerOptions{Level: slog.LevelDebug}))
	return Broker{
		Runtime: base.Runtime{Context: ctx, Spawn: spawn, Logger: logger}, Topology: c, Gateways: &c.gateways, Groups: &c.groups,
		Bodies: func(context.Context) Bodies { return c }, SetNotReady: func(string) {},
	}
}

// messagesIn lists a group's messages, each with its count of deliveries or the rest of its delay.
func (c *cluster) messagesIn(g entry.GroupID) string {
	var names []string
	name := func(m queue.Message) []byte {
		content, _ := c.Content(g, m.Ref) // An error leaves the name empty.
		return content.RoutingKey
	}
	c.look(g, func(state *queue.Machine) {
		state.Each(moving, 0, func(m queue.Message) bool {
			names = append(names, fmt.Sprintf("%s:%d", name(m), m.Deliveries))
			return true
		})
		state.BrowseDelayed(moving, queue.FirstDelayed, func(d queue.Browsed) bool {
			names = append(names, fmt.Sprintf("%s:%.0fh", name(d.Message), time.Duration(d.Due-state.Now()).Hours()))
			return true
		})
	})
	return strings.Join(names, " ")
}

func (c *cluster) hasEnded() (ended bool) {
	c.View(func(s *topology.State) { ended = s.QueueByID(moving).Home() == topology.Home{Group: home} })
	return ended
}

func (c *cluster) expectWhole() {
	c.t.Helper()
	const want = "a:0 b:1 c:0 new:0 last:2h later:1h"
	if got := c.messagesIn(home); got != want || !c.hasEnded() {
		c.t.Fatalf("BROKEN PROMISE: the queue has %q, and its move has ended: %t; want %q and true", got, c.hasEnded(), want)
	}
	c.look(home, func(m *queue.Machine) {
		if info, _ := m.Queue(moving); info.Arriving || info.AwaitsDelayed {
			c.t.Errorf("the queue is %+v, want it to wait for no more messages", info)
		}
	})
	c.look(former, func(m *queue.Machine) {
		if _, there := m.Queue(moving); there {
			c.t.Error("the former group still has the queue, want it gone")
		}
	})
}

func TestAnOldMoveEndsWholeAfterAKillAtAnyStep(t *testing.T) {
	for steps, wasKilled := 1, true; wasKilled; steps++ {
		synctest.Test(t, func(t *testing.T) {
			c := newHalfMoved(t)
			b := c.broker(steps)
			_ = Run(b.Context, b) // It fails if the broker is killed.
			synctest.Wait()
			wasKilled = b.Context.Err() != nil
			testsupport.Must(t, Run(t.Context(), c.broker(0)))
			c.expectWhole()
		})
	}
}

func TestBrokersMayFinishAnOldMoveAtTheSameTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHalfMoved(t)
		var brokers sync.WaitGroup
		for range 3 {
			b := c.broker(0)
			brokers.Go(func() {
				if err := Run(t.Context(), b); err != nil {
					t.Error(err)
				}
			})
		}
		brokers.Wait()
		c.expectWhole()
	})
}

// The other broker stands for a leader of release 0.7.0, which empties the former group but can't end the move.
func TestAStalledMoveLetsTheBrokerStartAndEndsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHalfMoved(t)
		mirror := c.broker(0)
		mirror.Groups = new(base.Table[entry.GroupID, *queuegroup.Group])
		before, began := c.messagesIn(former), time.Now()
		testsupport.Must(t, Run(t.Context(), mirror))
		if waited := time.Since(began); waited != patience || c.hasEnded() || c.messagesIn(former) != before {
			t.Fatalf("the start took %v and has left %q, want %v and %q", waited, c.messagesIn(former), patience, before)
		}
		const stepsToCopy = 7 // Depart, and two steps for each of three batches
		other := c.broker(stepsToCopy)
		_ = Run(other.Context, other) // The broker is killed.
		<-time.After(backoff.Max)
		synctest.Wait()
		c.expectWhole()
	})
}

func TestAMessageStaysInItsFormerGroupIfTheNewOneRefusesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHalfMoved(t)
		before := c.messagesIn(former)
		c.submit(home, queue.AppendUnseal(nil, moving, c.epoch+1))
		testsupport.Must(t, Run(t.Context(), c.broker(0)))
		if got := c.messagesIn(former); got != before || slices.Contains(strings.Fields(c.messagesIn(home)), "c:0") {
			t.Errorf("BROKEN PROMISE: the former group has %q, and the new one %q, want both unchanged", got, c.messagesIn(home))
		}
	})
}

func TestTheFormerGroupKeepsItsMessagesIfTheNewOneHasLostTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHalfMoved(t)
		before := c.messagesIn(former)
		recreate := queue.AppendCreate(queue.AppendDelete(nil, moving, false), moving, queue.Settings{})
		c.submit(home, queue.AppendUnseal(recreate, moving, c.epoch))
		testsupport.Must(t, Run(t.Context(), c.broker(0)))
		if got := c.messagesIn(former); got != before || !c.hasEnded() {
			t.Errorf("BROKEN PROMISE: the former group has %q, and the move has ended: %t; want %q and true", got, c.hasEnded(), before)
		}
	})
}
