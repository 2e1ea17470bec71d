package peers

import (
	"log/slog"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// testNetwork connects the Routes of several brokers. Their reports arrive immediately.
type testNetwork map[string]*testBroker

// testBroker holds one broker's view of the others.
type testBroker struct {
	*Routes
	statuses *Statuses
	applied  *AppliedIndexes
	network  testNetwork
}

func startNetwork(t *testing.T, names ...string) testNetwork {
	n, logger := make(testNetwork), slog.New(slog.DiscardHandler)
	for i, name := range names {
		layout := placement.NewLayout(placement.LayoutConfig{Self: name, Cluster: names}, nil, uint64(i+1))
		table, err := OpenTable(layout, datadir.Directory{Files: memdisk.New(1).Mount(), Path: "/"}, logger)
		testsupport.Must(t, err)
		for _, other := range names {
			table.Add(other)
		}
		out := lanes.New(false)
		out.Use(testBackbone{out.Backbone(), n, name})
		n[name] = &testBroker{
			Routes: NewRoutes(layout, table, out), applied: NewAppliedIndexes(layout, table, out, nobody), network: n,
			statuses: NewStatuses(base.Runtime{Logger: logger}, layout, table, out, nil, clustertime.New(clustertime.Config{}), nil, nobody),
		}
	}
	return n
}

// meet reports the named brokers to b as reachable.
func (b *testBroker) meet(names ...string) {
	for _, name := range names {
		b.peers.Up(name, b.network[name].layout.Incarnation())
	}
}

// testBackbone sends one broker's datagrams over a testNetwork.
type testBackbone struct {
	lanes.Backbone
	network testNetwork
	from    string
}

func (testBackbone) Heard(string) time.Time  { return time.Now() }
func (testBackbone) IsSwitching(string) bool { return false }

func (b testBackbone) Send(_ backbone.Class, to string, payload []byte) error {
	return elect.ParseMessages(payload, func(m elect.Message) { b.network[to].Receive(time.Now(), b.from, m) })
}

func nobody(string) bool { return false }
