package placement

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A leader tells channels and consumers apart by their ids, so the ids must be unique across brokers.
// Regression: the first consumers of two brokers had the same id.
func TestBrokersNeverGenerateTheSameID(t *testing.T) {
	names := []string{"b1", "b2", "b3"}
	by := make(map[uint64]string)
	for _, name := range names {
		m := NewLayout(LayoutConfig{Self: name, Cluster: names}, nil, 0)
		for n := range uint64(100) {
			id := m.UniqueID(n + 1)
			if other, used := by[id]; used || id == 0 {
				t.Fatalf("UniqueID(%d) at broker %s = %d (also used by %q), want a unique nonzero id", n+1, name, id, other)
			}
			by[id] = name
		}
	}
}

// A removed broker serves clients until its vote is no longer needed. Regression: during that time,
// the ids that it generated collided with another broker's ids.
func TestRemovedBrokerKeepsUniqueIDs(t *testing.T) {
	names := []string{"b1", "b2", "b3"}
	first := NewLayout(LayoutConfig{Self: "b1", Cluster: names}, nil, 0)
	id, group := first.UniqueID(7), first.VolatileGroup("b1")
	next, err := Join(removed(first.Members(), "b1"), "b1", "h:1", 99)
	if err != nil {
		t.Fatal(err)
	}
	first.Update(next)
	if got := first.UniqueID(7); got != id || first.VolatileGroup("b1") != group {
		t.Errorf("after its removal, the broker has unique id %d and volatile group %d, want %d and %d", got, first.VolatileGroup("b1"), id, group)
	}
}

func TestGroupsAndTheirLeadersAreSpreadEvenly(t *testing.T) {
	spread := func(counts map[string]int, names []string) int {
		least, most := counts[names[0]], counts[names[0]]
		for _, name := range names {
			least, most = min(least, counts[name]), max(most, counts[name])
		}
		return most - least
	}
	var names []string
	for brokers := 1; brokers <= 9; brokers++ {
		names = append(names, fmt.Sprint("b", brokers))
		for replicas := 1; replicas <= brokers; replicas++ {
			var before [][]string
			for groups := 1; groups <= 30; groups++ {
				placed := placeGroups(names, replicas, groups)
				has, leads := make(map[string]int), make(map[string]int)
				for g, list := range placed {
					leads[list[0]]++
					for _, name := range list {
						has[name]++
					}
					if distinct := slices.Compact(slices.Sorted(slices.Values(list))); len(distinct) != replicas {
						t.Fatalf("%d brokers, %d copies: group %d is on %q, want a distinct broker for each copy", brokers, replicas, g+1, list)
					}
					if g < len(before) && !slices.Equal(list, before[g]) {
						t.Fatalf("%d brokers, %d copies: group %d moved when a group was added; with %d groups it is on %q, and with %d groups on %q; want the same brokers", brokers, replicas, g+1, groups-1, before[g], groups, list)
					}
				}
				if most := spread(has, names); most > 1 {
					t.Errorf("%d brokers, %d replicas, %d groups: replicas per broker are %v, want a difference of at most 1", brokers, replicas, groups, has)
				}
				if most := spread(leads, names); most > 1 {
					t.Errorf("%d brokers, %d replicas, %d groups: leaders per broker are %v, want a difference of at most 1", brokers, replicas, groups, leads)
				}
				before = placed
			}
		}
	}
}

func TestAReplacementIDIdentifiesItsBroker(t *testing.T) {
	names := []string{"b1", "b2", "b3"}
	ids := make(map[uint64]bool)
	for _, name := range names {
		for _, identity := range []uint64{1, 1<<64 - 1, 0xdeadbeefcafe1234} {
			m := NewLayout(LayoutConfig{Self: name, Cluster: names}, nil, identity)
			id := m.ReplacementID()
			if !IsReplacement(id) || IsReplacement(m.Incarnation()) || m.Name(id) != name || id&identityMask != m.Incarnation() {
				t.Errorf("%s, identity %x: id %x belongs to %q, want this broker's replacement id", name, identity, id, m.Name(id))
			}
			ids[id] = true
			if m.Name(m.id) != name || IsReplacement(m.id) {
				t.Errorf("%s: id %x belongs to %q, want this broker's initial id", name, m.id, m.Name(m.id))
			}
		}
	}
	if len(ids) != 9 {
		t.Errorf("got %d distinct ids, want 9", len(ids))
	}
	if m := NewLayout(LayoutConfig{Self: "b1", Cluster: names}, nil, 0); m.Name(replacementBits|9<<slotShift) != "" {
		t.Error("Name returned a name for the id of a broker that does not exist, want none")
	}
}

// ledBelow returns a function that reports whether a group has a leader. Only the groups with an id
// below the given one have a leader.
func ledBelow(id entry.GroupID) func(entry.GroupID) bool {
	return func(g entry.GroupID) bool { return g < id }
}

// The cluster has three brokers and five groups.
func TestChooseGroupFollowsTheLocator(t *testing.T) {
	config := LayoutConfig{Self: "b2", Cluster: []string{"b1", "b2", "b3"}, Groups: 5}
	m := NewLayout(config, nil, 0) // b2 is the preferred leader of groups 1 and 4.
	for _, c := range []struct {
		queues                [5]int // number of queues in each group
		none, local, balanced entry.GroupID
	}{
		{[5]int{}, 1, 1, 1},
		{[5]int{1, 0, 0, 0, 0}, 4, 4, 2},
		{[5]int{2, 1, 1, 1, 0}, 4, 4, 5},
		{[5]int{4, 0, 0, 4, 0}, 1, 1, 2},
		{[5]int{5, 0, 0, 4, 0}, 4, 4, 2},
		{[5]int{5, 0, 0, 5, 0}, 2, 1, 2},
		{[5]int{9, 4, 5, 9, 4}, 2, 1, 2},
		{[5]int{1, 9, 9, 1, 9}, 1, 1, 1},
	} {
		queues := func(id entry.GroupID) int { return c.queues[id-1] }
		for locator, want := range map[any]entry.GroupID{
			nil: c.none, "client-local": c.local, "balanced": c.balanced, "least-leaders": c.balanced, "random": c.balanced,
		} {
			if got := m.ChooseGroup(locator, ledBelow(9), queues); got != want {
				t.Errorf("with queue counts %v and locator %v, ChooseGroup = %d, want %d", c.queues, locator, got, want)
			}
		}
	}
	if got := m.ChooseGroup("min-masters", ledBelow(9), func(id entry.GroupID) int { return int(5 - id) }); got != 5 {
		t.Errorf("with locator min-masters, ChooseGroup = %d, want 5", got)
	}
	// Newly added groups have no leader yet.
	for below, want := range map[entry.GroupID]entry.GroupID{4: 3, 1: 5} {
		if got := m.ChooseGroup("min-masters", ledBelow(below), func(id entry.GroupID) int { return int(5 - id) }); got != want {
			t.Errorf("with locator min-masters and leaders only for groups below %d, ChooseGroup = %d, want %d", below, got, want)
		}
	}
	// With fewer groups than brokers, some brokers lead no group.
	config.Groups = 1
	config.Self = "b3"
	if got := NewLayout(config, nil, 0).ChooseGroup("client-local", ledBelow(9), func(entry.GroupID) int { return 7 }); got != 1 {
		t.Errorf("on a broker that leads no group, ChooseGroup = %d, want 1", got)
	}
}
