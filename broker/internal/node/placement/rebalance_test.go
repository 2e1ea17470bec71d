package placement

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// everybody reports every broker as reachable.
func everybody(uint64) bool { return true }

func nobody(uint64) bool { return false }

// settle rebalances until no group needs to change. It marks each step as complete at once.
func settle(t interface{ Fatalf(string, ...any) }, m *memberlist.Members) (*memberlist.Members, int) {
	for moves := 0; ; moves++ {
		next := Rebalance(m, everybody, nobody)
		if next == nil {
			return m, moves
		}
		if !next.Valid() || next.Version != m.Version+1 || moves > 3*len(m.Groups)*int(m.Replicas+1) {
			t.Fatalf("step %d produced the members %+v from %+v, want a valid next version and a bounded number of steps", moves, next, m)
		}
		for g := range next.Groups {
			p := &next.Groups[g]
			if len(p.Before) == 0 {
				continue
			}
			if gone := slices.DeleteFunc(slices.Clone(p.Before), func(n uint64) bool { return slices.Contains(p.Brokers, n) }); len(gone) > 1 || len(p.Replicas()) > len(p.Before)+1 {
				t.Fatalf("group %d moves from %v to %v in one step, want at most one replica changed", g, p.Before, p.Brokers)
			}
			if Rebalance(next, everybody, nobody) != nil {
				t.Fatalf("a second group is rebalanced before group %d has finished", g)
			}
			p.Before = nil
		}
		m = next
	}
}

func TestRebalanceSpreadsCopiesAndLeadersEvenly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := []string{"b1", "b2", "b3", "b4", "b5"}[:rapid.IntRange(1, 5).Draw(t, "founders")]
		m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: names, Groups: rapid.IntRange(1, 12).Draw(t, "groups")}, 0).NextVersion()
		m.Cluster = 1
		if after, moves := settle(t, m); moves > 0 {
			t.Fatalf("a new cluster needed rebalancing, want it balanced from the start: %+v became %+v", m, after)
		}
		for range rapid.IntRange(1, 8).Draw(t, "changes") {
			next := m.NextVersion()
			active := sharesOf(m)
			switch rapid.IntRange(0, 2).Draw(t, "change") {
			case 0:
				next.Brokers = append(next.Brokers, memberlist.Member{Number: next.Next, Name: string(rune('a' + next.Next)), State: memberlist.Active, RaftIDs: []uint64{next.Next}})
				next.Groups[0].Brokers = append(slices.Clone(next.Groups[0].Brokers), next.Next)
				next.Next++
			case 1:
				if len(active) < 2 {
					continue
				}
				b := next.Member(rapid.SampledFrom(active).Draw(t, "drains").number)
				b.State, b.Leaves = memberlist.Draining, rapid.Bool().Draw(t, "leaves")
			case 2:
				next.Replicas = rapid.Uint64Range(1, 5).Draw(t, "copies")
			}
			m, _ = settle(t, next)
			active = sharesOf(m)
			for g, p := range m.Groups[1:] {
				has := 0
				for _, number := range p.Brokers {
					if b := m.Member(number); b.State == memberlist.Active {
						has++
					} else if b.Leaves {
						t.Fatalf("group %d stays on %s, although that broker is leaving", g+1, b.Name)
					}
				}
				if has != min(int(m.Replicas), len(active)) || len(p.Brokers) > int(m.Replicas) {
					t.Fatalf("group %d is on the brokers %v, want %d replicas, or one per active broker if there are fewer; the brokers are %+v", g+1, p.Brokers, m.Replicas, m.Brokers)
				}
			}
			for _, b := range m.Brokers {
				if b.Leaves && (b.State != memberlist.Removed || slices.Contains(m.Groups[0].Brokers, b.Number)) {
					t.Fatalf("%s is still a member, want it removed", b.Name)
				}
			}
			replicas := func(s *share) int { return s.replicas }
			leads := func(s *share) int { return s.leads }
			if spread(active, replicas) > 1 || spread(active, leads) > 2 {
				t.Fatalf("the brokers differ by %d in replicas held and by %d in groups led, want at most 1 and 2: %+v", spread(active, replicas), spread(active, leads), m.Groups)
			}
		}
	})
}

func spread(all []*share, of func(*share) int) int {
	least, most := of(all[0]), of(all[0])
	for _, s := range all {
		least, most = min(least, of(s)), max(most, of(s))
	}
	return most - least
}

// An unreachable broker gets no new replicas and keeps its existing replicas.
func TestUnreachableBrokerGetsNoNewCopies(t *testing.T) {
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}}, 0).NextVersion()
	m.Brokers = append(m.Brokers, memberlist.Member{Number: 4, Name: "b4", State: memberlist.Active, RaftIDs: []uint64{4}})
	m.Next = 5
	if next := Rebalance(m, func(n uint64) bool { return n != 4 }, nobody); next != nil {
		t.Errorf("with b4 unreachable, the groups moved to %+v, want no change", next.Groups)
	}
	if next := Rebalance(m, func(n uint64) bool { return n != 1 }, nobody); next == nil || !slices.Contains(next.Groups[1].Replicas(), 4) {
		t.Errorf("with b1 unreachable, the members are %+v, want a replica of group 1 on b4", next)
	}
	// If the destination broker is lost, the rebalancing step is reversed.
	next := Rebalance(m, everybody, nobody)
	if back := Rebalance(next, everybody, func(n uint64) bool { return n == 4 }); back == nil || slices.Contains(back.Groups[1].Replicas(), 4) {
		t.Errorf("with b4 lost, the members are %+v, want no replica of group 1 on b4", back)
	}
}

func TestUnreachableBrokerLosesSurplusCopiesFirst(t *testing.T) {
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}, Groups: 6}, 0).NextVersion()
	m.Replicas = 2
	for range m.Groups[1:] {
		next := Rebalance(m, func(number uint64) bool { return number != 2 }, nobody)
		if next == nil {
			t.Fatalf("Rebalance drops no replica although there are too many: %+v", m)
		}
		for g := range next.Groups {
			next.Groups[g].Before = nil
		}
		m = next
	}
	for g, p := range m.Groups[1:] {
		if slices.Contains(p.Brokers, 2) {
			t.Errorf("group %d is on the brokers %v, want no replica on the unreachable broker 2", g+1, p.Brokers)
		}
	}
}

func TestNewGroupsGoToReachableBrokers(t *testing.T) {
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}, Replicas: 2}, 0)
	for g, p := range WithGroups(m, 6, func(number uint64) bool { return number != 3 }).Groups[len(m.Groups):] {
		if slices.Contains(p.Brokers, 3) {
			t.Errorf("new group %d is on the brokers %v, want no replica on the unreachable broker 3", g, p.Brokers)
		}
	}
}

func TestANewGroupGetsAllItsCopiesWhileABrokerIsDrained(t *testing.T) {
	for name, c := range map[string]struct {
		brokers []string
		leaves  bool
		want    []uint64
	}{
		"the drained broker is needed": {[]string{"b1", "b2", "b3"}, false, []uint64{1, 2, 3}},
		"the others are enough":        {[]string{"b1", "b2", "b3", "b4"}, false, []uint64{2, 3, 4}},
		"the broker is being removed":  {[]string{"b1", "b2", "b3"}, true, []uint64{2, 3}},
	} {
		m, err := Drain(FoundingMembers(LayoutConfig{Self: "b1", Cluster: c.brokers}, 0), "b1", c.leaves)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range WithGroups(m, len(m.Groups)+2, everybody).Groups[len(m.Groups):] {
			if !slices.Equal(slices.Sorted(slices.Values(p.Brokers)), c.want) || len(p.Founders) != len(c.want) || p.Brokers[0] == 1 {
				t.Errorf("%s: a new group is %+v, want it on the brokers %v, and not led by broker 1", name, p, c.want)
			}
		}
	}
}

func TestNoCopyIsDroppedWithoutAReachableMajority(t *testing.T) {
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}}, 0).NextVersion()
	m.Replicas = 2
	if next := Rebalance(m, func(number uint64) bool { return number == 1 }, nobody); next != nil {
		t.Errorf("with b2 and b3 unreachable, the groups became %+v, want no change", next.Groups)
	}
}

func TestLeavingBrokerStaysWhileNeededForAMajority(t *testing.T) {
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}}, 0)
	without2 := func(number uint64) bool { return number != 2 }
	for name, want := range map[string]uint64{"b3": 0, "b2": 2} {
		leaving, err := Drain(m, name, true)
		if err != nil {
			t.Fatal(err)
		}
		next, gone := Rebalance(leaving, without2, nobody), uint64(0)
		for number := uint64(1); next != nil && number <= 3; number++ {
			if !slices.Contains(next.Groups[1].Brokers, number) {
				gone = number
			}
		}
		if gone != want {
			t.Errorf("while %s is leaving and b2 is unreachable, the broker that loses its replica is %d, want %d (0 means none)", name, gone, want)
		}
	}
}

// PredictBalanced predicts the steps of Rebalance, and terminates no matter which brokers are down.
func TestPredictBalancedCountsRemainingSteps(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := []string{"b1", "b2", "b3", "b4", "b5"}[:rapid.IntRange(2, 5).Draw(t, "founders")]
		m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: names, Groups: rapid.IntRange(1, 12).Draw(t, "groups"), Replicas: rapid.IntRange(1, 3).Draw(t, "copies")}, 0).NextVersion()
		m.Cluster, m.Replicas = 1, rapid.Uint64Range(1, 5).Draw(t, "replicas wanted")
		m.Brokers[0].State, m.Brokers[0].Leaves = memberlist.Draining, rapid.Bool().Draw(t, "leaves")
		away := rapid.Uint64Range(0, 5).Draw(t, "away")
		up := func(number uint64) bool { return number != away }
		if next := Rebalance(m, up, nobody); next != nil && rapid.Bool().Draw(t, "under way") {
			m = next
		}
		then, moves := PredictBalanced(m, up)
		if Rebalance(then, up, nobody) != nil {
			t.Fatalf("the cluster is still unbalanced after the %d predicted group moves", moves)
		}
		for made := 0; ; {
			for g := range m.Groups {
				if len(m.Groups[g].Before) > 0 {
					m = m.NextVersion()
					m.Groups[g].Before = nil
					made++
				}
			}
			next := Rebalance(m, up, nobody)
			if next == nil {
				if made != moves {
					t.Fatalf("%d groups moved, but PredictBalanced predicted %d", made, moves)
				}
				return
			}
			m = next
		}
	})
}

func TestResize(t *testing.T) {
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}, Groups: 3, Replicas: 2}, 0)
	for _, c := range []struct {
		replicas, groups int
		changes          bool
		refusal          string
	}{
		{2, 0, false, ""},
		{2, 3, true, ""}, // The choice of the number of groups is recorded.
		{0, 0, false, ""},
		{3, 0, true, ""},
		{0, 5, true, ""},
		{3, 5, true, ""},
		{4, 5, false, "4 replicas: must be from 1 to the 3 brokers that are active"},
		{3, 2, false, "2 queue groups: must be from the current 3 to 256"},
		{3, 257, false, "257 queue groups"},
	} {
		next, err := Resize(m, c.replicas, c.groups, everybody)
		if (err != nil) != (c.refusal != "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) || (next != nil) != c.changes {
			t.Errorf("%d replicas, %d groups: Resize = %+v, %v; want changed = %v and error %q", c.replicas, c.groups, next, err, c.changes, c.refusal)
		}
		if next != nil && (next.Version != m.Version+1 || (c.replicas > 0 && int(next.Replicas) != c.replicas) || (c.groups > 0 && len(next.Groups) != c.groups+1) || m.Replicas != 2) {
			t.Errorf("%d replicas, %d groups: Resize = %+v, want a next version with these numbers", c.replicas, c.groups, next)
		}
	}
	if len(m.Groups) != 4 {
		t.Errorf("Resize modified its input: %+v", m)
	}
}
