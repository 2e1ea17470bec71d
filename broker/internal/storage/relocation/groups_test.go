package relocation

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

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
	"github.com/mirrormq/mirrormq/replicate"
)

// fixedTopology is the topology of a group whose queues never change.
type fixedTopology struct{ state *topology.State }

func (f fixedTopology) View(look func(*topology.State))             { look(f.state) }
func (fixedTopology) TakeLead(*queuegroup.Group)                    {}
func (fixedTopology) LastConsumerGone(_ entry.QueueID, then func()) { then() }
func (fixedTopology) Expired(entry.QueueID)                         {}
func (fixedTopology) Deleted(entry.QueueID)                         {}

func (fixedTopology) Settings(q *topology.Queue) queue.Settings { return queueargs.Settings(q) }

// startGroup starts a group in memory, and returns the gateway to it.
func startGroup(t *testing.T, id entry.GroupID, metadata fixedTopology) *gateway.Client {
	const self = "b1"
	loop := raftgroup.New(raftgroup.Config{Logger: slog.New(slog.DiscardHandler), OnFailure: func(err error) { t.Error(err) }})
	log := raftgroup.NewMemoryLog()
	loop.SetConsensus(log)
	server := gateway.NewServer(loop, id, func() []string { return []string{self} })
	servers := &base.Table[entry.GroupID, *gateway.Server]{}
	servers.Put(id, server)
	client := gateway.NewClient(gateway.Config{Group: id, Session: 1, Voters: 1, Self: self, Local: servers})
	queuegroup.New(queuegroup.Config{
		ID: id, Loop: loop, Server: server, State: queue.NewMachine(), Bodies: replica.MemoryBodies{Log: log},
		MayHaveClients: func() []string { return []string{self} },
		Metadata:       metadata, Counters: &counting.Counters{}, AnnounceLead: func(term uint64) { client.SetLeader(self, term) },
	})
	go loop.Run()
	t.Cleanup(func() {
		loop.Stop()
		client.Stop(raftgroup.ErrStopping)
	})
	testsupport.Must(t, client.AwaitLeader(t.Context()))
	return client
}

// newIdleCarrier returns the carrier of an empty queue that switched groups long ago. The former group
// runs, and the new one has no leader.
func newIdleCarrier(t *testing.T) *carrier {
	metadata := fixedTopology{topology.New()}
	raise := topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, 1, topology.AppendRaiseFormatLevel(nil, topology.FormatLevel))
	testsupport.Must(t, metadata.state.Apply(1, raise, new(topology.Effects)))
	q := &topology.Queue{ID: 7, Former: 1, Group: 2}
	gateways := map[entry.GroupID]*gateway.Client{
		q.Former: startGroup(t, q.Former, metadata),
		q.Group:  gateway.NewClient(gateway.Config{Group: q.Group, Session: 1, Voters: 3}),
	}
	_, err := gateways[q.Former].SubmitAndWait(t.Context(), queue.AppendCreate(raftgroup.TakeOps(), q.ID, queue.Settings{}))
	testsupport.Must(t, err)
	w := New(Config{
		View:    metadata.View,
		Gateway: func(id entry.GroupID) *gateway.Client { return gateways[id] },
		Quorum:  func(*topology.Queue) replicate.Quorum { return replicate.QuorumMajority },
		Finish:  func(context.Context, *topology.Queue) error { return nil },
	})
	return newCarrier(w, q, time.Now().Add(-time.Hour))
}

// A paused broker may still send publishes that it routed before the switch. Without the queue, the former
// group would confirm and drop them.
func TestTheFormerGroupKeepsItsQueueUntilAllBrokersHaveFlushed(t *testing.T) {
	c := newIdleCarrier(t)
	c.phase = draining
	for _, flushed := range []bool{false, true} {
		c.config.CheckFlushed = func(index uint64) bool { return flushed && index == c.seen }
		finished, err := c.advance(t.Context())
		testsupport.Must(t, err)
		_, err = c.from.Here.Count(t.Context(), c.queue.ID)
		if dropped := errors.Is(err, queue.ErrNoQueue); dropped != flushed || finished != flushed {
			t.Fatalf("flushed: %v, dropped: %v, finished: %v; want the queue dropped only after the flush", flushed, dropped, finished)
		}
	}
}

func TestAMessageStaysInItsFormerGroupUntilTheNewOneHasIt(t *testing.T) {
	c := newIdleCarrier(t)
	removed := false
	testsupport.Must(t, c.submit(t.Context(), c.takeOps(), 1, func() { removed = true }))
	if removed {
		t.Fatal("BROKEN PROMISE: the former group has lost a message that the new group has not committed")
	}
	c.to.Stop(raftgroup.ErrStopping)
	if removed || !c.hasFailed() {
		t.Errorf("after a failed submission, removed is %v and failed is %v; want false and true", removed, c.hasFailed())
	}
}

func (f fixedTopology) FormatLevel() (level uint64) {
	f.View(func(state *topology.State) { level = state.FormatLevel() })
	return level
}

func (fixedTopology) AutoDeleted(_ entry.QueueID, _ topology.Fence, then func()) { then() }
