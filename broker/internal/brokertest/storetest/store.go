// Package storetest runs a metadata.Store and its queue groups in memory, for tests that need no whole broker.
package storetest

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/queue"
)

// Self is the name of the store's broker.
const Self = "b1"

// Store is the store of a standalone broker with the queue groups 1 and 2, which get new queues in turn.
type Store struct {
	*metadata.Store
	t       *testing.T
	servers base.Table[entry.GroupID, *gateway.Server]
}

// Run runs a test with a new Store, and with the clock of package synctest.
func Run(t *testing.T, test func(*testing.T, *Store)) {
	synctest.Test(t, func(t *testing.T) { test(t, start(t)) })
}

func start(t *testing.T) *Store {
	logger := slog.New(slog.DiscardHandler)
	spawn := func(f func()) bool {
		go f()
		return true
	}
	layout := placement.NewLayout(placement.LayoutConfig{Self: Self, Groups: 2}, nil, 1)
	c, err := cluster.New(cluster.Config{
		Runtime: base.Runtime{Context: t.Context(), Logger: logger, Spawn: spawn},
		Layout:  layout, Data: datadir.Directory{Files: memdisk.New(1).Mount(), Path: "/"}, StartsAlone: true,
	})
	testsupport.Must(t, err)
	s := &Store{t: t, Store: metadata.New(metadata.Config{
		LoopConfig: raftgroup.Config{Logger: logger, OnFailure: func(err error) { t.Error(err) }},
		Gateways:   &base.Table[entry.GroupID, *gateway.Client]{},
		Groups:     &base.Table[entry.GroupID, *queuegroup.Group]{},
		Moves:      &gateway.Moves{}, PlacesEvenly: true,
		Layout: layout, Boot: 100, Cluster: c, Counters: &counting.Counters{}, Observer: noObserver{},
		Context: t.Context(), Spawn: spawn, Logger: logger,
	}, topology.New())}
	s.Loop().SetConsensus(raftgroup.NewMemoryLog())
	s.Join(nil, raftgroup.NewCheckpointer(raftgroup.CheckpointConfig{Logger: logger}), nil)
	s.run(entry.Topology, s.Loop(), s.Server())
	testsupport.Must(t, s.Await(t.Context(), func(state *topology.State) bool { return state.Members() != nil }))
	for _, id := range []entry.GroupID{1, 2, s.MemoryGroup()} {
		s.startGroup(id)
	}
	synctest.Wait()
	return s
}

func (s *Store) startGroup(id entry.GroupID) {
	living := func() []string { return []string{Self} }
	loop, log := raftgroup.New(s.LoopConfig), raftgroup.NewMemoryLog()
	loop.SetConsensus(log)
	server := gateway.NewServer(loop, id, living)
	s.Groups.Put(id, queuegroup.New(queuegroup.Config{
		ID: id, Loop: loop, Server: server, State: queue.NewMachine(), Bodies: replica.MemoryBodies{Log: log},
		MayHaveClients: living, Metadata: s.ForGroups(), Counters: s.Counters,
		AnnounceLead: func(term uint64) { s.Gateways.Get(id).SetLeader(Self, term) },
	}))
	s.run(id, loop, server)
}

// run opens a group's gateway, and runs the group's loop until the test ends.
func (s *Store) run(id entry.GroupID, loop *raftgroup.Loop, server *gateway.Server) {
	s.servers.Put(id, server)
	client := gateway.NewClient(gateway.Config{Group: id, Session: 1, Voters: 1, Self: Self, Local: &s.servers, Moves: s.Moves})
	s.Gateways.Put(id, client)
	go loop.Run()
	s.t.Cleanup(func() {
		loop.Stop()
		client.Stop(raftgroup.ErrStopping)
	})
	testsupport.Must(s.t, client.AwaitLeader(s.t.Context()))
}

// Declare declares a durable queue in the vhost "/".
func (s *Store) Declare(name string) *topology.Queue {
	s.t.Helper()
	q, _, err := s.Declarer.DeclareQueue(s.t.Context(), topology.Queue{Vhost: "/", Name: name, Durable: true, Type: "classic"})
	testsupport.Must(s.t, err)
	return q
}

// Submit applies ops in a queue group, and leaves the topology as it is.
func (s *Store) Submit(group entry.GroupID, ops []byte) {
	s.t.Helper()
	_, err := s.Gateways.Get(group).SubmitAndWait(s.t.Context(), ops)
	testsupport.Must(s.t, err)
}

// Publish adds n messages to a queue in the group q.Group.
func (s *Store) Publish(q *topology.Queue, n int) {
	s.t.Helper()
	var ops []byte
	for range n {
		ops = append(queueargs.AppendPublish(ops, []entry.QueueID{q.ID}, nil, nil, []byte{0, 0}, 1), 'x')
	}
	s.Submit(q.Group, ops)
}

// PublishHere adds a message to the part of a queue that a group has, even if the queue has moved. The op follows the
// given modifiers, such as a delay.
func (s *Store) PublishHere(group entry.GroupID, q entry.QueueID, modifiers []byte) {
	s.t.Helper()
	ops := append(queueargs.AppendPublish(modifiers, []entry.QueueID{q}, nil, nil, []byte{0, 0}, 1), 'x')
	_, err := s.Gateways.Get(group).Await(s.t.Context(), &gateway.Submission{Ops: ops, Here: true})
	testsupport.Must(s.t, err)
}

// Inspect returns what a group has of a queue, once all goroutines wait. The Info is empty if the group lacks the queue.
func (s *Store) Inspect(group entry.GroupID, q entry.QueueID) (info queue.Info, hasCopies bool) {
	s.t.Helper()
	synctest.Wait()
	g := s.Groups.Get(group)
	info, err := raftgroup.AskReadOnly(s.t.Context(), g.Loop(), func() queue.Info {
		_, hasCopies = g.State().Copies()[q]
		found, _ := g.State().Queue(q)
		return found
	})
	testsupport.Must(s.t, err)
	return info, hasCopies
}

// Step takes a step of a queue's move in the topology alone, and returns the queue's new record.
func (s *Store) Step(id entry.QueueID, to topology.Home) *topology.Queue {
	s.t.Helper()
	q := s.QueueByID(id)
	return s.mustChange(id, topology.AppendRelocationStep(nil, id, q.Epoch, q.Home(), to))
}

// SetMove is like Step, for the queue's Move.
func (s *Store) SetMove(id entry.QueueID, m topology.Move) *topology.Queue {
	s.t.Helper()
	return s.mustChange(id, topology.AppendSetMove(nil, id, s.QueueByID(id).Epoch, m))
}

func (s *Store) mustChange(id entry.QueueID, op []byte) *topology.Queue {
	s.t.Helper()
	results, err := s.Change(s.t.Context(), op)
	if err != nil || results[0].Code != topology.OK {
		s.t.Fatalf("the topology returns %+v and %v, want it to take the step", results, err)
	}
	synctest.Wait()
	return s.QueueByID(id)
}

// HandOver takes the steps of a move up to the op HandOver, as a broker that fails before it records that op. It
// returns the held queue's record. REQUIRES: the queue has the messages from 1 on, without a gap.
func (s *Store) HandOver(q *topology.Queue, to entry.GroupID) *topology.Queue {
	s.t.Helper()
	copying := s.SetMove(q.ID, topology.Move{To: to}).Epoch
	held := s.Step(q.ID, topology.Home{Group: q.Group, Next: to})
	s.Submit(q.Group, queue.AppendFreeze(nil, q.ID, held.Epoch))
	info, _ := s.Inspect(q.Group, q.ID)
	for id := range entry.MessageID(info.Messages) {
		s.Submit(to, queue.AppendCopy(nil, q.ID, copying, id+1, 0))
	}
	op, err := s.Groups.Get(q.Group).Moves.HandOver(s.t.Context(), q.ID, held.Epoch, copying)
	testsupport.Must(s.t, err)
	s.Submit(to, op)
	return held
}

// IsInGroup reports whether the group q.Group has the queue.
func (s *Store) IsInGroup(q *topology.Queue) bool {
	s.t.Helper()
	_, err := s.Gateways.Get(q.Group).Requests.Count(s.t.Context(), q.ID)
	if errors.Is(err, queue.ErrNoQueue) {
		return false
	}
	testsupport.Must(s.t, err)
	return true
}

type noObserver struct{}

func (noObserver) OnRights([]string)                   {}
func (noObserver) OnDeleted(_, _ []string)             {}
func (noObserver) OnQueuesDeleted([]*topology.Queue)   {}
func (noObserver) OnPolicies([]*topology.Queue)        {}
func (noObserver) OnTracing([]string)                  {}
func (noObserver) OnRelocated(context.Context, uint64) {}
func (noObserver) OnRevived(string, entry.GroupID)     {}
func (noObserver) OnMembers(*memberlist.Members)       {}
