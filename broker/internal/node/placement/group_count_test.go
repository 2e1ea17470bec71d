package placement

import (
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// foundedByDefault returns a new cluster whose operator has given no number of groups.
func foundedByDefault(zones string) *memberlist.Members {
	m := foundedIn(zones, 0)
	m.GroupsBy = new(Layout).GroupsChooser(nil, m)
	return m
}

func TestEachBrokerOfAGrowingClusterLeadsOneGroup(t *testing.T) {
	for _, zones := range []string{"------------------", "abcabcabcabcabcabc"} {
		for _, founders := range []int{3, 5, 9} {
			for _, together := range []int{1, 3, 6} {
				m := foundedByDefault(zones[:founders])
				for n := founders + 1; n <= len(zones); n++ {
					m = withBrokerIn(m, strings.Trim(zones[n-1:n], "-"))
					if n%together != 0 {
						continue
					}
					m, _ = settle(t, m)
					if m.Spreading || (ZoneRisks(m) != nil && n > 4) {
						t.Fatalf("the members are %+v, want no queues to move, and no zone at risk", m)
					}
					canBeEven := !hasZones(m) || n%3 == 0
					for _, s := range sharesOf(m) {
						if s.leads != 1 || (canBeEven && s.replicas != 3) {
							t.Fatalf("%d founders, grown to %s: a share is %+v, want 3 copies and 1 group to lead", founders, zones[:n], *s)
						}
					}
				}
			}
		}
	}
}

func TestLeadershipIsPassedOnThroughAThirdBroker(t *testing.T) {
	m := foundedIn("---", 3)
	m.Replicas = 2
	m.Groups[1].Brokers, m.Groups[2].Brokers, m.Groups[3].Brokers = []uint64{1, 2}, []uint64{1, 2}, []uint64{2, 3}
	next := withLeadersPassedOn(m, sharesOf(m))
	if next == nil || spread(sharesOf(next), func(s *share) int { return s.leads }) != 0 {
		t.Errorf("the members are %+v, want each broker to lead one group", next)
	}
	m.Groups[3].Fixed = true
	if next := withLeadersPassedOn(m, sharesOf(m)); next != nil {
		t.Errorf("the members are %+v, want a pinned group to keep its leader", next)
	}
}

func TestWhenAJoiningBrokerAddsGroups(t *testing.T) {
	chosen, _ := Resize(foundedByDefault("---"), 0, 3, everybody)
	fewerReplicas, _ := Resize(foundedByDefault("---"), 2, 0, everybody)
	drained, _ := Drain(foundedByDefault("---"), "b3", false)
	for _, c := range []struct {
		what       string
		m          *memberlist.Members
		dead       uint64
		flag, want int
	}{
		{what: "two brokers", m: foundedByDefault("--"), want: 3},
		{what: "five brokers", m: foundedByDefault("-----"), want: 6},
		{what: "after set groups 3", m: chosen, want: 3},
		{what: "after set copies", m: fewerReplicas, want: 4},
		{what: "a drained broker", m: drained, want: 3},
		{what: "a dead broker", m: foundedByDefault("---"), dead: 3, want: 3},
		{what: "the default of 0.4.0", m: foundedIn("-----", 3), want: 6},
		{what: "0.4.0, with --groups 3", m: foundedIn("-----", 3), flag: 3, want: 3},
		{what: "a choice under 0.4.0", m: foundedIn("-----", 5), want: 5},
	} {
		leader := NewLayout(LayoutConfig{Self: "b1", Groups: c.flag}, c.m, 0)
		groupsAfter := func(next *memberlist.Members) int {
			next.GroupsBy = leader.GroupsChooser(c.m, next)
			then, _ := PredictBalanced(next, func(number uint64) bool { return number != c.dead })
			return len(then.Groups) - 1
		}
		if got := groupsAfter(c.m.NextVersion()); got != leader.Groups() {
			t.Errorf("%s: %d groups without a join, want %d", c.what, got, leader.Groups())
		}
		if got := groupsAfter(withBrokerIn(c.m, "")); got != c.want {
			t.Errorf("%s: %d groups after a join, want %d", c.what, got, c.want)
		}
	}
}

func TestOneClientsQueuesFillALargeClusterEvenly(t *testing.T) {
	m := NewLayout(LayoutConfig{Self: "b7"}, foundedByDefault("---------"), 0)
	if got := m.MostReplicas(); got != 3 {
		t.Errorf("MostReplicas = %d, want 3", got)
	}
	counts := make([]int, 9)
	for n := range 200 {
		g := m.ChooseGroup(nil, ledBelow(10), func(id entry.GroupID) int { return counts[id-1] })
		counts[g-1]++
		if (n == 0 && m.BrokersOf(g)[0] != "b7") || (n < 3 && !m.HasReplica("b7", g)) {
			t.Errorf("queue %d is on %v, want the groups of b7 first", n, m.BrokersOf(g))
		}
		least, most := slices.Min(counts), slices.Max(counts)
		if (n < 36 && most > least+1) || most > least+1+maxLocalAdvantage {
			t.Fatalf("the groups have %v queues, want even numbers", counts)
		}
	}
}
