package broker

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// A checkpoint ends at a fixed entry. It must not include entries that are applied before it is
// written, or a restart would apply them twice.
func TestASnapshotOfTheTopologyStaysWhatItWas(t *testing.T) {
	b := memoryBroker(t, 1)
	var before uint64
	var write func() *bytes.Buffer
	taken := make(chan struct{})
	b.metadata.Loop().Call(func() {
		b.metadata.View(func(s *topology.State) { before = s.Applied() })
		snapshot := b.metadata.Checkpoints().State().Snapshot()
		write = func() *bytes.Buffer {
			var w bytes.Buffer
			if err := snapshot(&w); err != nil {
				t.Error(err)
			}
			return &w
		}
		close(taken)
	})
	<-taken
	if _, err := b.metadata.Change(t.Context(), topology.AppendPutVhost(raftgroup.TakeOps(), topology.Vhost{Name: "later"})); err != nil {
		t.Fatal(err)
	}
	state, err := topology.Restore(write())
	if err != nil {
		t.Fatal(err)
	}
	if _, there := state.Vhost("later"); there || state.Applied() != before {
		t.Errorf("the checkpoint is at %d, want %d; has the later vhost: %v, want false", state.Applied(), before, there)
	}
}

// Otherwise the log would keep every declare and delete for ever.
func TestTheLogKeepsNoChangesOfTheTopologyBelowItsCheckpoint(t *testing.T) {
	data := t.TempDir()
	b := deadLetterBroker(t, data)
	for i := range 20 {
		name := fmt.Sprint("temporary", i)
		ops := topology.AppendPutVhost(raftgroup.TakeOps(), topology.Vhost{Name: name})
		_, err := b.metadata.Change(t.Context(), topology.AppendDeleteVhost(ops, name))
		must(t, err)
	}
	freed := func() bool {
		floor, live := b.log.Floor(entry.Topology), 0
		b.log.LiveEntries(entry.Topology, 0, floor.Index, func(uint64) bool {
			live++
			return true
		})
		return floor.Index > 20 && live == 0
	}
	b.checkpointNow()
	until(t, "nothing is kept below the checkpoint", freed)
	must(t, b.Stop(t.Context()))
	// A restart finds the entries that were not compacted yet.
	b = deadLetterBroker(t, data)
	until(t, "nothing is kept after a restart", freed)
}
