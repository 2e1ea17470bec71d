package cluster

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// testNetwork connects the Clusters of several brokers. The brokers have no groups, and messages
// arrive immediately.
type testNetwork map[string]*testBroker

// testBroker holds one broker's Cluster and records its callbacks.
type testBroker struct {
	*Cluster
	network testNetwork
	running sync.WaitGroup
	failure error
	alarm   string
	// added and forgotten list the names that were passed to AddPeer and RemovePeer.
	added, forgotten []string
	// logged is the last index that the broker's fake log reports for every group.
	logged uint64
	// notReady is true while the broker serves no clients.
	notReady bool
	// formatLevel is the level of the broker's topology.
	formatLevel uint64
}

func startNetwork(t *testing.T, names ...string) testNetwork {
	n := make(testNetwork)
	for i, name := range names {
		b := &testBroker{network: n}
		ctx, cancel := context.WithCancel(t.Context())
		c, err := New(Config{
			Runtime: base.Runtime{
				Context: ctx, Logger: slog.New(slog.DiscardHandler),
				Spawn: func(f func()) bool {
					b.running.Go(f)
					return true
				},
			},
			Layout: placement.NewLayout(placement.LayoutConfig{Self: name, Cluster: names}, nil, uint64(i+1)), Data: datadir.Directory{Files: files.OS, Path: t.TempDir()}, Log: b,
			Connect: func(context.Context, backbone.Config) (lanes.Backbone, error) { return testBackbone{b}, nil },
			Pause:   pause.New(time.Now), Broker: b,
			AnswerSite: func(from string, _ []byte) []byte { return []byte(from) },
			Addresses:  []string{"amqp://" + name + ".example:5672"},
		})
		if err == nil {
			err = c.Start(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
		b.Cluster, n[name] = c, b
		t.Cleanup(func() {
			cancel()
			b.running.Wait()
		})
	}
	return n
}

// meet reports the named brokers to b as reachable.
func (b *testBroker) meet(names ...string) {
	for _, name := range names {
		b.PeerUp(name, b.network[name].Layout.Incarnation())
	}
}

func (b *testBroker) Fail(err error)                         { b.failure = err }
func (b *testBroker) OnAlarm(alarm apitypes.Alarm)           { b.alarm = string(alarm) }
func (b *testBroker) Ready() bool                            { return !b.notReady }
func (b *testBroker) FormatLevel() uint64                    { return b.formatLevel }
func (*testBroker) Answer(question []byte) []byte            { return question }
func (*testBroker) SmallestQuorum(entry.GroupID) (int, bool) { return 0, false }
func (*testBroker) Use() map[topology.LimitOf]topology.Use   { return nil }
func (*testBroker) OnPeerUp()                                {}
func (*testBroker) OnHealth()                                {}
func (*testBroker) HasFullMemoryQueues() bool                { return false }
func (*testBroker) OnPeerDown(string)                        {}
func (*testBroker) OnRebalanced(entry.GroupID, []uint64)     {}

func (b *testBroker) Bounds(entry.GroupID) (first, last entry.Position, ok bool) {
	return first, entry.Position{Term: 1, Index: b.logged}, b.logged > 0
}

func (b *testBroker) Pending() (time.Time, time.Duration, bool) { return time.Time{}, 0, false }

// testBackbone sends one broker's messages over a testNetwork.
type testBackbone struct{ from *testBroker }

func (b testBackbone) SendLane(c backbone.Class, to []string, payload ...[]byte) error {
	for _, name := range to {
		b.from.network[name].Message(c, b.from.Layout.Self(), slices.Concat(payload...))
	}
	return nil
}

func (b testBackbone) Send(c backbone.Class, to string, payload []byte) error {
	b.from.network[to].Datagram(c, b.from.Layout.Self(), bytes.Clone(payload))
	return nil
}

func (b testBackbone) Broadcast(c backbone.Class, payload []byte) error {
	for name := range b.from.network {
		if name != b.from.Layout.Self() {
			_ = b.Send(c, name, payload)
		}
	}
	return nil
}

func (testBackbone) Writable(backbone.Class, string, int) bool             { return true }
func (testBackbone) CarriesLarge(backbone.Class, string) bool              { return false }
func (testBackbone) Consumed(backbone.Class, string, int)                  {}
func (testBackbone) Heard(string) time.Time                                { return time.Now() }
func (testBackbone) IsSwitching(string) bool                               { return false }
func (testBackbone) HasLeft(string) bool                                   { return false }
func (testBackbone) IsQuiet(string) bool                                   { return false }
func (testBackbone) DeadLane(string) (backbone.Class, bool)                { return 0, false }
func (testBackbone) Detour(string) string                                  { return "" }
func (testBackbone) Reopen(backbone.Class, string)                         {}
func (testBackbone) Leave(context.Context) error                           { return nil }
func (testBackbone) AskConnected(context.Context, backbone.Question) error { return backbone.ErrDown }
func (testBackbone) Close() error                                          { return nil }
func (b testBackbone) RemovePeer(name string)                              { b.from.forgotten = append(b.from.forgotten, name) }

func (b testBackbone) AddPeer(name string, _ uint8, _ string) error {
	b.from.added = append(b.from.added, name)
	return nil
}

func (*testBroker) OnVouched(peermsg.Vouch) {}

// removed returns the members with the named broker marked as removed.
func removed(m *memberlist.Members, name string) *memberlist.Members {
	next := m.NextVersion()
	for i := range next.Brokers {
		if b := &next.Brokers[i]; b.Name == name {
			b.State = memberlist.Removed
		}
	}
	return next
}

// tick calls Tick on every broker of the network, once per beat interval, for the duration d.
func (n testNetwork) tick(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(elect.BeatInterval) {
		for _, b := range n {
			b.Tick()
		}
	}
}
