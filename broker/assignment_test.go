package broker_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestQueuesAreSpreadEvenlyOverTheGroups(t *testing.T) {
	t.Parallel()
	const groups, queues = 4, 40
	b := broker.StartInMemory(t, groups)
	declare := func(name string) {
		if _, _, err := b.Metadata().Declarer.DeclareQueue(t.Context(), topology.Queue{Vhost: "/", Name: name, Durable: true}); err != nil {
			t.Error(err)
		}
	}
	var wait sync.WaitGroup
	for i := range queues {
		wait.Go(func() { declare(fmt.Sprint("q", i)) })
	}
	wait.Wait()
	even := func(want int) {
		t.Helper()
		b.Metadata().View(func(s *topology.State) {
			for id := entry.GroupID(1); id <= groups; id++ {
				if n := s.Registry().QueuesIn(id); n != want {
					t.Errorf("group %d has %d queues, want %d", id, n, want)
				}
			}
		})
	}
	even(queues / groups)

	// Deleting queues makes room in their group.
	emptied := b.Metadata().Queue("/", "q0").Group
	deleted := 0
	for i := range queues {
		if q := b.Metadata().Queue("/", fmt.Sprint("q", i)); q.Group == emptied {
			if _, err := b.Metadata().Deleter.DeleteQueue(t.Context(), q, false, false); err != nil {
				t.Fatal(err)
			}
			deleted++
		}
	}
	for i := range deleted {
		name := fmt.Sprint("new", i)
		declare(name)
		if q := b.Metadata().Queue("/", name); q.Group != emptied {
			t.Errorf("%s is in group %d, want group %d, which has fewer queues", name, q.Group, emptied)
		}
	}
	even(queues / groups)
}
