package peers

import (
	"log/slog"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/replicate"
)

// This test hangs if a goroutine waits for a sync.Mutex whose holder syncs.
func TestConcurrentWritesOfTheDataDirectorySurviveALossOfPower(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			disk := memdisk.New(seed)
			disk.SetSyncTime(func() time.Duration { return time.Millisecond })
			data := datadir.Directory{Files: disk.Mount(), Path: "/"}
			layout := placement.NewLayout(placement.LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}}, nil, 1)
			keeper := datadir.NewMembersKeeper(data, layout)
			others, err := OpenTable(layout, data, slog.New(slog.DiscardHandler))
			testsupport.Must(t, err)
			incarnations := map[string]uint64{"b2": 2, "b3": 3}
			newest := layout.Align(nil, replicate.Members{}, placement.Announced{})
			var writers sync.WaitGroup
			for name, incarnation := range incarnations {
				members := newest.NextVersion()
				newest = members
				others.Add(name)
				writers.Go(func() { others.Up(name, incarnation) })
				writers.Go(func() {
					if err := keeper.Keep(members); err != nil {
						t.Error(err)
					}
				})
			}
			writers.Wait()
			disk.LosePower()
			data.Files = disk.Mount()
			if got, err := datadir.ReadIncarnations(data); !maps.Equal(got, incarnations) {
				t.Errorf("seed %d: the incarnations are %v (%v), want %v", seed, got, err, incarnations)
			}
			if got, err := datadir.ReadMembers(data); got == nil || got.Version != newest.Version {
				t.Errorf("seed %d: the members are %v (%v), want version %d", seed, got, err, newest.Version)
			}
		})
	}
}

// On first contact, a peer's incarnation is persisted before the peer is trusted. If the disk is
// slow, only that call of Up waits; other calls are not blocked.
func TestANewBrokersIncarnationIsDurableBeforeItIsTrusted(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3")
	b1, incarnation := n["b1"], n["b3"].layout.Incarnation()
	b1.meet("b2")
	b1.peers.saving.Lock()
	met := make(chan struct{})
	go func() {
		defer close(met)
		b1.peers.Up("b3", incarnation)
	}()
	for b1.peers.KnownIncarnations()["b3"] == 0 {
		select {
		case <-met:
			t.Fatal("Up did not wait for the disk")
		default:
		}
	}
	if b1.peers.Trusted("b3") {
		t.Error("b3 is trusted before its incarnation is durable")
	}
	if !b1.peers.MayReceiveRaft("b3") {
		t.Error("b3 is treated as a broker that has lost its data, want it to receive raft messages")
	}
	b1.peers.saving.Unlock()
	<-met
	if !b1.peers.Trusted("b3") {
		t.Error("b3 is not trusted after its incarnation was saved")
	}
	known, err := datadir.ReadIncarnations(b1.peers.data)
	if err != nil || known["b3"] != incarnation || known["b2"] == 0 {
		t.Errorf("the stored incarnations are %v, %v; want b2's and b3's", known, err)
	}
}
