package grouping_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/storetest"
	"github.com/mirrormq/mirrormq/broker/internal/node/balance"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/load"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// busyHost uses its processor all the time.
type busyHost struct{ began time.Time }

func (h busyHost) CPUTime() time.Duration     { return time.Since(h.began) }
func (busyHost) Processors() float64          { return 1 }
func (busyHost) WatchStarvation() func() bool { return func() bool { return false } }
func (busyHost) Stored() int64                { return 0 }
func (busyHost) DiskRoom() int64              { return 1 << 40 }
func (busyHost) HasAlarm() bool               { return false }

// floodTest has a Spreader whose surveys show that the test's queue floods its group, beside a quiet queue that can't move.
type floodTest struct {
	*moveTest
	*grouping.Spreader
	isUnwell atomic.Bool
	entries  chan journal.Entry
}

func runFloodTest(t *testing.T, test func(*floodTest)) {
	runMoveTest(t, func(t *testing.T, u *moveTest) {
		f := &floodTest{moveTest: u, entries: make(chan journal.Entry, 9)}
		f.Spreader = &grouping.Spreader{
			Relocator: u.Relocator, Layout: u.Layout, Assigner: u.Assigner, AskOthers: f.report, Date: time.Now,
			Gauge:   &grouping.Gauge{Broker: storetest.Self, Host: busyHost{time.Now()}, Groups: u.Groups, Leads: func(entry.GroupID) bool { return false }},
			IsWell:  func(string) bool { return !f.isUnwell.Load() },
			Record:  func(_ context.Context, e journal.Entry) { f.entries <- e },
			OnMoved: func(*topology.Queue, balance.Move) {},
		}
		go u.mover.Run(t.Context())
		go f.Watch(t.Context())
		go f.Obey(t.Context())
		test(f)
	})
}

func (f *floodTest) report(context.Context) []balance.Report {
	groups := []load.Group{{ID: 1}, {ID: 2}}
	flooded := &groups[f.group()-1]
	flooded.Delay = 5 * time.Millisecond
	flooded.Families = []load.Family{{Queues: []entry.QueueID{f.q.ID}, Work: 1e5}, {Queues: []entry.QueueID{1}, Work: 1, StateBytes: 1 << 30}}
	return []balance.Report{{Broker: storetest.Self, Processors: 1, Groups: groups}}
}

func (f *floodTest) group() entry.GroupID { return f.QueueByID(f.q.ID).Group }

func (f *floodTest) expectAfter(d time.Duration, group entry.GroupID, why string) {
	f.t.Helper()
	f.pass(d)
	if got := f.group(); got != group {
		f.t.Fatalf("the queue is in group %d, want %d, because %s", got, group, why)
	}
}

func TestAQueueMovesForALastingStrainAndThenRests(t *testing.T) {
	runFloodTest(t, func(f *floodTest) {
		f.expectAfter(14*time.Second, f.q.Group, "the strain is new")
		f.expectAfter(5*time.Second, f.to, "the strain has lasted")
		want := journal.Entry{
			Shelf: journal.ActionsShelf, Kind: "queue.moved", Vhost: "/", Name: "q",
			Details: "from group 1 to group 2, because a busy queue delayed quiet ones",
		}
		if got := <-f.entries; got != want {
			t.Errorf("the journal gets %+v, want %+v", got, want)
		}
		f.expectAfter(grouping.DefaultRest-5*time.Second, f.to, "it rests")
		f.expectAfter(2*time.Minute, f.q.Group, "its rest is over")
	})
}

func TestNoQueueMovesBesideABrokerThatIsNotWell(t *testing.T) {
	runFloodTest(t, func(f *floodTest) {
		f.isUnwell.Store(true)
		f.expectAfter(5*time.Minute, f.q.Group, "a broker is not well")
		f.isUnwell.Store(false)
		f.expectAfter(10*time.Second, f.to, "all brokers are well")
	})
}

func TestAPinnedQueueStaysUntilAnOperatorOrdersANewPlacement(t *testing.T) {
	runFloodTest(t, func(f *floodTest) {
		f.Pin(f.t.Context(), f.q.ID)
		f.expectAfter(5*time.Minute, f.q.Group, "it is pinned")
		next := f.Members().NextVersion()
		next.Spreading = true
		_, err := f.Change(f.t.Context(), topology.AppendPutMembers(nil, next))
		testsupport.Must(t, err)
		f.expectAfter(time.Minute, f.to, "an order moves it once")
		if f.Members().Spreading || len(f.entries) != 1 {
			t.Errorf("the order goes on: %t, after %d moves; want it ended after one", f.Members().Spreading, len(f.entries))
		}
	})
}

func TestNewQueuesJoinTheirVhost(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		s.Declare("first")
		queues := []*topology.Queue{
			{Vhost: "/"}, {Vhost: "other"}, {Vhost: "/"}, {Vhost: "other"},
			{Vhost: "/", Arguments: map[string]any{"x-queue-leader-locator": "balanced"}},
			{Vhost: "/", Type: "stream"}, {Vhost: "/", Type: "stream"},
		}
		grouping.NewAssigner(s, s.Gateways, s.Layout, func() []string { return nil }, false).AssignAll(queues)
		var got []entry.GroupID
		for _, q := range queues {
			got = append(got, q.Group)
		}
		if want := []entry.GroupID{1, 2, 1, 2, 2, 1, 2}; !slices.Equal(got, want) {
			t.Errorf("the queues get the groups %v, want %v", got, want)
		}
	})
}
