package metadata

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// lonelyStore is the store of b1, to which b2 and b3 announce nothing. It also plays the topology's leader.
type lonelyStore struct {
	*Store
	t           *testing.T
	commits     uint64 // how many submissions the leader commits
	submissions uint64
	readIndex   uint64 // the leader's answer to a refresh
}

func newLonelyStore(t *testing.T) *lonelyStore {
	logger := slog.New(slog.DiscardHandler)
	spawn := func(f func()) bool {
		go f()
		return true
	}
	layout := placement.NewLayout(placement.LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}}, nil, 1)
	c, err := cluster.New(cluster.Config{
		Runtime: base.Runtime{Context: t.Context(), Logger: logger, Spawn: spawn},
		Layout:  layout, Data: datadir.Directory{Files: memdisk.New(1).Mount(), Path: "/"},
	})
	testsupport.Must(t, err)
	state := topology.New()
	s := &lonelyStore{t: t, commits: math.MaxUint64, Store: New(Config{
		Layout: layout, Boot: 100, Cluster: c, Gateways: &base.Table[entry.GroupID, *gateway.Client]{}, Context: t.Context(), Spawn: spawn, Logger: logger,
	}, state)}
	s.apply(topology.AppendRaiseFormatLevel(nil, topology.FormatLevel))
	s.replica.formatLevel.Store(state.FormatLevel())

	client := gateway.NewClient(gateway.Config{Group: entry.Topology, Session: 1, Voters: 3, Remote: s})
	t.Cleanup(func() { client.Stop(raftgroup.ErrStopping) })
	s.Gateways.Put(entry.Topology, client)
	client.SetLeader("b2", 1)
	s.answer(0, groupmsg.Accepted{Greeting: 1})
	return s
}

func (s *lonelyStore) apply(ops []byte) (index uint64) {
	mu := &s.replica.mu
	mu.Lock()
	defer mu.Unlock()
	index = mu.state.Applied() + 1
	payload := topology.AppendSubmission(topology.AppendBatch(nil, 1), 2, index, ops)
	testsupport.Must(s.t, mu.state.Apply(index, payload, new(topology.Effects)))
	s.replica.outdateRoutes()
	s.replica.applied.Notify()
	return index
}

func (s *lonelyStore) answer(call uint64, b groupmsg.Body) {
	s.Gateways.Get(entry.Topology).Receive("b2", groupmsg.Message{Term: 1, Call: call, Body: b})
}

func (*lonelyStore) HasRoom(string, int) bool { return true }

func (s *lonelyStore) SendTo(_ string, _ byte, m groupmsg.Message) bool {
	if _, asks := m.Body.(groupmsg.ReadIndex); asks {
		go s.answer(m.Call, groupmsg.Committed{Index: s.readIndex}.Reply())
	}
	if submit, isSubmit := m.Body.(*groupmsg.Submit); isSubmit && s.submissions < s.commits {
		s.submissions++
		go s.answer(0, groupmsg.Results{{Seq: s.submissions, Outcome: raftgroup.Outcome{Index: s.apply(submit.Ops)}}})
	}
	return true
}

func (s *lonelyStore) admitAll() {
	for _, name := range s.Layout.Names() {
		s.apply(topology.AppendAdmit(nil, name, 7))
	}
}

func TestEachAdmissionHasATokenOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLonelyStore(t)
		s.admitAll()
		if token := s.admissions.own(); token != 0 {
			t.Fatalf("BROKEN PROMISE: this process uses the admission %d of an earlier one", token)
		}
		seen := []uint64{0}
		for range 2 {
			s.admissions.seek()
			synctest.Wait()
			token := s.admissions.own()
			if slices.Contains(seen, token) {
				t.Fatalf("BROKEN PROMISE: the admission is %d after %v, want a new one", token, seen)
			}
			seen = append(seen, token)
			s.apply(topology.AppendSkip(nil, "b1"))
		}
	})
}

func TestARouteIsPromisedOnlyOnceAllLateBrokersAreSkipped(t *testing.T) {
	change := func(s *Store, ctx context.Context) error {
		_, err := s.Change(ctx, nil)
		return err
	}
	for _, c := range []struct {
		promise  func(*Store, context.Context) error
		commits  uint64
		succeeds bool
	}{{(*Store).EnforceRoutes, 0, false}, {(*Store).EnforceRoutes, 1, true}, {change, 1, false}, {change, 2, true}} {
		synctest.Test(t, func(t *testing.T) {
			s := newLonelyStore(t)
			s.admitAll()
			s.commits = c.commits
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := c.promise(s.Store, ctx)
			var admitted []string
			s.View(func(state *topology.State) { admitted = state.Admitted() })
			if err == nil && !slices.Equal(admitted, []string{"b1"}) {
				t.Errorf("BROKEN PROMISE: a route is promised while %v are admitted, want only b1", admitted)
			}
			if c.succeeds {
				testsupport.Must(t, err)
			}
		})
	}
}
