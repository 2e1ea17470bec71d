package broker_test

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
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

// The cluster begins as one of an older release does, with its queues apart.
func TestAnApplicationLivesInOneGroup(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := startFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 3 })
	for _, name := range c.Names {
		bt.NewClient(t, c.Brokers[name]).Declare("old-"+name, nil)
		c.Post(name, "move", apitypes.Relocation{Vhost: "/", Queue: "old-" + name, Group: uint32(bt.GroupOf(t, c.Brokers[name], "old-"+name))}, 200)
	}
	c.Stop(c.Names...)
	for name, config := range c.Configs {
		bt.ByLoad(&config)
		c.Configs[name] = config
	}
	c.Start(c.Names...)
	b := c.Brokers["b1"]
	b.Metadata().View(func(s *topology.State) {
		if !s.Registry().IsPinned(s.RegisteredQueue("/", "old-b2").ID) {
			t.Error("a queue that an operator has placed is not pinned, want it pinned after a restart too")
		}
	})
	groups := func(prefix string) map[entry.GroupID]bool {
		all := make(map[entry.GroupID]bool)
		for _, name := range c.Names {
			all[c.Brokers[name].Metadata().Queue("/", prefix+name).Group] = true
		}
		return all
	}
	c.Eventually("the queues to be gathered", func() bool {
		if !b.Metadata().Members().Spreading { // A busy machine may make a move fail.
			_ = b.Source().Admin.SpreadQueues(t.Context())
		}
		return len(groups("old-")) == 1
	})
	c.Eventually("the status to say why", func() bool {
		moved := c.Status("b3").QueuesMoved
		return len(moved) > 0 && strings.Contains(moved[0].Details, "the other queues of the vhost")
	})
	for _, name := range c.Names {
		bt.NewClient(t, c.Brokers[name]).Declare("new-"+name, nil)
	}
	if got, want := groups("new-"), groups("old-"); !maps.Equal(got, want) {
		t.Errorf("new queues are in the groups %v, want %v", got, want)
	}
}
