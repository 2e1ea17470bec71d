package cluster

import (
	"log/slog"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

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
			data := Directory{disk.Mount(), "/"}
			layout := NewLayout(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}}, nil, 1)
			keeper := NewMembersKeeper(data, layout)
			others, err := newPeers(layout, data, slog.New(slog.DiscardHandler))
			testsupport.Must(t, err)
			incarnations := map[string]uint64{"b2": 2, "b3": 3}
			newest := layout.initialMembers(replicate.Members{}, Announced{})
			var writers sync.WaitGroup
			for name, incarnation := range incarnations {
				members := newest.NextVersion()
				newest = members
				others.add(name)
				writers.Go(func() { others.up(name, incarnation) })
				writers.Go(func() {
					if err := keeper.Keep(members); err != nil {
						t.Error(err)
					}
				})
			}
			writers.Wait()
			disk.LosePower()
			data.Files = disk.Mount()
			if got, err := readIncarnations(data); !maps.Equal(got, incarnations) {
				t.Errorf("seed %d: the incarnations are %v (%v), want %v", seed, got, err, incarnations)
			}
			if got, err := readMembers(data); got == nil || got.Version != newest.Version {
				t.Errorf("seed %d: the members are %v (%v), want version %d", seed, got, err, newest.Version)
			}
		})
	}
}
