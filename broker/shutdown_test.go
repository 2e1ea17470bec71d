package broker_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

func TestAStopCondemnsOnlyALogThatHasLostEntries(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		failure error
		want    error
	}{
		{"lost entries", fmt.Errorf("group 1: %w", broker.ErrLostEntries), log.ErrDamaged},
		{"another failure", errors.New("the disk is full"), nil},
	} {
		data := t.TempDir()
		b := bt.StartIn(t, data)
		b.FailWith(c.failure)
		bt.StopBroker(t, b)
		l, err := log.Open(filepath.Join(data, "log"), log.Options{})
		if err == nil {
			bt.Must(t, l.Close())
		}
		if !errors.Is(err, c.want) {
			t.Errorf("after %s, opening the log returns %v, want %v", c.name, err, c.want)
		}
	}
}

// startAndStop runs a broker on a directory, and returns the last checkpoints of the topology and of group 1.
func startAndStop(t *testing.T, data string) (ofTopology, ofQueues raftgroup.CheckpointInfo) {
	t.Helper()
	bt.StopBroker(t, bt.StartIn(t, data))
	l, err := log.Open(filepath.Join(data, "log"), log.Options{})
	bt.Must(t, err)
	defer l.Close()
	_, ofTopology, err = raftgroup.Restore(l, entry.Topology, topology.New, topology.Restore)
	bt.Must(t, err)
	_, ofQueues, err = raftgroup.Restore(l, 1, queue.NewMachine, queue.Restore)
	bt.Must(t, err)
	return ofTopology, ofQueues
}

func TestTheHistoryOfAQueueGroupsTermsOutlastsRestarts(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	ofTopology, first := startAndStop(t, data)
	if len(ofTopology.History) > 0 {
		t.Errorf("the topology's checkpoint has the history %v, want none, so that release 0.5.0 can read its head", ofTopology.History)
	}
	if len(first.History) == 0 {
		t.Fatal("the group's checkpoint has no history, want its terms")
	}
	_, second := startAndStop(t, data)
	if n := len(first.History); len(second.History) <= n || !slices.Equal(second.History[:n], first.History) {
		t.Errorf("after a restart, the history is %v, want %v and the new term", second.History, first.History)
	}
}
