package standby

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

var quiet = slog.New(slog.DiscardHandler)

// twoSites returns an active site of b1 and b2, and the standbys s1 and s2. It has one group beside the topology.
func twoSites() *memberlist.Members {
	m := &memberlist.Members{Version: 1, Cluster: 77, Next: 5, Replicas: 2, Groups: slices.Repeat([]memberlist.Placement{{Brokers: []uint64{1, 2}}}, 2)}
	for i, name := range []string{"b1", "b2", "s1", "s2"} {
		number := uint64(i + 1)
		b := memberlist.Member{Number: number, Name: name, State: memberlist.Active, RaftIDs: []uint64{number}, Backbone: name + ".example:1"}
		if name[0] == 's' {
			b.State = memberlist.Standby
		}
		m.Brokers = append(m.Brokers, b)
	}
	return m
}

// cutAt returns a cut with an index for each group.
func cutAt(indexes ...uint64) *entry.Cut {
	cut := &entry.Cut{At: time.Now().UTC()}
	for _, index := range indexes {
		cut.Positions = append(cut.Positions, entry.Position{Term: 1, Index: index})
	}
	return cut
}

// needing makes a cut need an index of each group.
func needing(cut *entry.Cut, indexes ...uint64) *entry.Cut {
	cut.Needs = cutAt(indexes...).Positions
	return cut
}

// testBroker is a Site with real replicas. The test plays the other brokers.
type testBroker struct {
	*Site
	t        *testing.T
	disk     *memdisk.Disk
	replicas base.Table[entry.GroupID, *replica]

	changed, progress base.Signal
	unreachable       []string
	leaderless        []entry.GroupID // the groups without a majority, beside those that need b1
	level             uint64
	alarm             apitypes.Alarm
	// others answers the site's questions. By default they get the cuts that the test names.
	others func(ctx context.Context, to string, q question) answer
	cuts   chan *entry.Cut
}

// newBroker returns a broker without replicas. It must be called in a bubble.
func newBroker(t *testing.T, name string, r Record) *testBroker {
	b := &testBroker{t: t, disk: memdisk.New(1), level: topology.FormatLevel, cuts: make(chan *entry.Cut)}
	data := datadir.Directory{Files: b.disk.Mount(), Path: "/"}
	testsupport.Must(t, r.Write(data))
	store, err := log.Open("/log", log.Options{Files: data.Files, SegmentBytes: 64 << 10})
	testsupport.Must(t, err)
	t.Cleanup(func() { _ = store.Close() }) // Some tests break the disk.
	layout := placement.NewLayout(placement.LayoutConfig{Self: name}, twoSites(), 1)
	b.Site = New(Config{Life: lifecycle.New(t.Context()), Layout: layout, Data: data, Log: store, Clock: clustertime.New(clustertime.Config{}), Logger: quiet}, r)
	b.cluster, b.metadata = b, b
	b.leaderOf = func(g entry.GroupID) string { return layout.Names()[g] }
	b.others = func(ctx context.Context, _ string, q question) (a answer) {
		if q.Cut != nil {
			select {
			case a.Cut = <-b.cuts:
			case <-ctx.Done():
			}
		}
		return a
	}
	return b
}

// startStandby returns s1, which follows the active site. Its logs are empty.
func startStandby(t *testing.T, r Record) *testBroker {
	b := newBroker(t, "s1", r)
	b.startReplica(0)
	b.startReplica(1)
	b.Life.Run(func(ctx context.Context) { _ = b.StandBy(ctx) }) // It ends with its context.
	t.Cleanup(func() {
		b.Life.Cancel()
		b.Life.Wait()
	})
	synctest.Wait()
	return b
}

// startCompleteStandby returns a standby that has the entries up to 2, and its cut there.
func startCompleteStandby(t *testing.T) *testBroker {
	b := startStandby(t, Record{Cut: cutAt(2, 2)})
	b.receive(2, 2)
	return b
}

// name answers the standby's waiting request for a cut.
func (b *testBroker) name(cut *entry.Cut) {
	synctest.Wait()
	b.cuts <- cut
	synctest.Wait()
}

// receive brings each group's committed entries, up to an index.
func (b *testBroker) receive(indexes ...uint64) {
	for g, index := range indexes {
		b.replicas.Get(entry.GroupID(g)).receive(index)
	}
	synctest.Wait()
}

func (b *testBroker) stored() Record {
	b.t.Helper()
	r, err := ReadRecord(b.Data)
	testsupport.Must(b.t, err)
	return r
}

// expectCut checks the cut on the disk, and that each group has applied exactly that.
func (b *testBroker) expectCut(when string, indexes ...uint64) {
	b.t.Helper()
	synctest.Wait()
	cut := b.stored().Cut
	for i, want := range indexes {
		g := entry.GroupID(i)
		if stored, applied := cut.Of(g).Index, b.replicas.Get(g).status().Applied.Index; stored != want || applied != want {
			b.t.Fatalf("BROKEN PROMISE: %s, group %d has the cut %d and has applied %d, want %d", when, g, stored, applied, want)
		}
	}
}

func (b *testBroker) changeMembers(change func(*memberlist.Members)) {
	next := b.Layout.Members().NextVersion()
	change(next)
	b.Layout.Update(next)
	b.changed.Notify()
}

func (b *testBroker) Peers() (infos []peers.PeerInfo) {
	for _, name := range b.Layout.Names() {
		infos = append(infos, peers.PeerInfo{Name: name, Up: b.Trusted(name)})
	}
	return infos
}

func (b *testBroker) Trusted(name string) bool   { return !slices.Contains(b.unreachable, name) }
func (b *testBroker) Address(name string) string { return b.Layout.Members().Named(name).Backbone }
func (*testBroker) LevelOf(string) uint64        { return topology.FormatLevel }
func (b *testBroker) LacksMajority(g entry.GroupID) bool {
	return !b.Trusted("b1") || slices.Contains(b.leaderless, g)
}
func (b *testBroker) OwnAlarm() apitypes.Alarm      { return b.alarm }
func (b *testBroker) NextChange() <-chan struct{}   { return b.changed.Next() }
func (b *testBroker) NextProgress() <-chan struct{} { return b.progress.Next() }
func (*testBroker) TellSite(string, []byte)         {}
func (*testBroker) View(func(*topology.State))      {}

func (b *testBroker) AskSite(ctx context.Context, to string, request []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	return json.Marshal(b.others(ctx, to, q))
}

func (b *testBroker) Replica(g entry.GroupID) (*raftgroup.Loop, *raftgroup.Checkpointer) {
	if r := b.replicas.Get(g); r != nil {
		return r.loop, r.checkpoints
	}
	return nil, nil
}

func (b *testBroker) Loop() *raftgroup.Loop                   { return b.replicas.Get(entry.Topology).loop }
func (b *testBroker) Node() *replicate.Node                   { return b.replicas.Get(entry.Topology).node }
func (b *testBroker) FormatLevel() uint64                     { return b.level }
func (b *testBroker) AnticipateMembers(m *memberlist.Members) { b.Layout.Update(m) }

func (b *testBroker) ChangeMembers(_ context.Context, change func(*memberlist.Members) (*memberlist.Members, error)) error {
	next, err := change(b.Layout.Members())
	if next != nil {
		b.Layout.Update(next)
	}
	return err
}
