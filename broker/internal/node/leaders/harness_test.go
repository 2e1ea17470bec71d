package leaders

import (
	"log/slog"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// testBroker has the elections of a broker without groups.
type testBroker struct {
	*Elections
	Broker
	formatLevel uint64
}

func (b *testBroker) FormatLevel() uint64 { return b.formatLevel }

func newBroker(t *testing.T, self string, names ...string) *testBroker {
	logger := slog.New(slog.DiscardHandler)
	layout := placement.NewLayout(placement.LayoutConfig{Self: self, Cluster: names}, nil, 1)
	table, err := peers.OpenTable(layout, datadir.Directory{Files: files.OS, Path: t.TempDir()}, logger)
	testsupport.Must(t, err)
	for _, name := range names {
		table.Add(name)
	}
	b := new(testBroker)
	b.Elections = NewElections(Config{Runtime: base.Runtime{Logger: logger}, Layout: layout, Peers: table, Broker: b})
	return b
}
