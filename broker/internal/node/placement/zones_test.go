package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// foundedIn returns a new cluster with one broker for each letter. The letter is its zone, and "-" is none.
func foundedIn(zones string, groups int) *memberlist.Members {
	var names []string
	for i := range zones {
		names = append(names, fmt.Sprint("b", i+1))
	}
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: names, Groups: groups}, 0).NextVersion()
	m.Cluster = 1
	for i, zone := range zones {
		m.Brokers[i].Zone = strings.Trim(string(zone), "-")
	}
	return m
}

func withBrokerIn(m *memberlist.Members, zone string) *memberlist.Members {
	next, n := m.NextVersion(), m.Next
	next.Brokers = append(next.Brokers, memberlist.Member{Number: n, Name: fmt.Sprint("b", n), State: memberlist.Active, RaftIDs: []uint64{n}, Zone: zone})
	next.Groups[0].Brokers = append(slices.Clone(next.Groups[0].Brokers), n)
	next.Next++
	return next
}

// expectZonesSpread checks that no group could be spread better, and that a zone's brokers have even shares.
func expectZonesSpread(t *rapid.T, m *memberlist.Members) {
	active := sharesOf(m)
	for g, p := range m.Groups[1:] {
		replicas, most := make(map[string]int), 0
		for _, number := range p.Brokers {
			zone := m.Member(number).Zone
			replicas[zone]++
			most = max(most, replicas[zone])
		}
		for _, s := range sharesExcept(active, p.Brokers) {
			if replicas[m.Member(s.number).Zone]+1 < most {
				t.Fatalf("group %d has the copies %v, want one on broker %d: %+v", g+1, replicas, s.number, m)
			}
		}
	}
	for _, a := range active {
		for _, b := range active {
			if m.Member(a.number).Zone == m.Member(b.number).Zone && a.replicas > b.replicas+1 {
				t.Fatalf("two brokers of a zone have the shares %+v and %+v, want even ones", a, b)
			}
		}
	}
}

func TestCopiesAreSpreadOverZonesAfterEveryChange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		zones := rapid.SampledFrom([]string{"a", "b", "c", "d"})
		m := foundedIn(strings.Repeat("-", rapid.IntRange(1, 9).Draw(t, "founders")), rapid.IntRange(1, 12).Draw(t, "groups"))
		for i := range m.Brokers {
			m, _ = WithZone(m, m.Brokers[i].RaftID(), zones.Draw(t, "zone"))
			if rapid.Bool().Draw(t, "slow restart") {
				m, _ = settle(t, m)
			}
		}
		for range 6 {
			m, _ = settle(t, m)
			expectZonesSpread(t, m)
			b := m.Member(rapid.SampledFrom(sharesOf(m)).Draw(t, "broker").number)
			switch rapid.IntRange(0, 4).Draw(t, "change") {
			case 0:
				m = withBrokerIn(m, zones.Draw(t, "zone"))
			case 1:
				if next, err := Drain(m, b.Name, true); err == nil {
					m = next
				}
			case 2:
				m.Replicas = rapid.Uint64Range(1, 5).Draw(t, "copies")
			case 3:
				m = WithGroups(m, len(m.Groups), everybody)
			case 4:
				b.Zone = zones.Draw(t, "zone")
			}
		}
	})
}

func TestNoStepMakesAGroupDependOnOneZone(t *testing.T) {
	safe, _ := settle(t, foundedIn("aaabbbcc", 12))
	draining, _ := Drain(safe, "b7", false)
	for name, m := range map[string]*memberlist.Members{
		"a join":                 withBrokerIn(safe, "a"),
		"a join before its zone": withBrokerIn(safe, ""),
		"a drain":                draining,
		"more groups":            WithGroups(safe, 24, everybody),
	} {
		for ; m != nil; m = Rebalance(m, everybody, nobody) {
			announced := m.NextVersion()
			if joined := announced.Named("b9"); joined != nil {
				joined.Zone = "a"
			}
			if risks := ZoneRisks(announced); risks != nil {
				t.Fatalf("%s leads to the risks %v, want none", name, risks)
			}
			for g := range m.Groups {
				m.Groups[g].Before = nil
			}
		}
	}
}

func TestZonesMoveNoGroupThatIsPinnedOrLacksABroker(t *testing.T) {
	m := foundedIn("aabc", 1)
	m.Groups[1].Brokers = []uint64{1, 2, 3}
	for down := range uint64(5) {
		next := Rebalance(m, func(number uint64) bool { return number != down }, nobody)
		if moves := next != nil; moves != (down == 0) {
			t.Errorf("with broker %d down, moves = %v, want a move only while all are up", down, moves)
		}
	}
	m.Groups[1].Fixed = true
	if next := Rebalance(m, everybody, nobody); next != nil {
		t.Errorf("the pinned group moves to %v, want it to stay", next.Groups[1].Brokers)
	}
}

func TestZoneRisksNameTheGroupsThatWouldStop(t *testing.T) {
	for _, c := range []struct {
		zones           string
		brokers, before []uint64
		want            string
	}{
		{"a", []uint64{1}, nil, "[]"},
		{"a--", []uint64{1, 2, 3}, nil, "[]"},
		{"aab", []uint64{1, 2, 3}, nil, "[{a [0 1]}]"},
		{"aabc", []uint64{1, 3, 4}, nil, "[{a [0]}]"},
		{"abc", []uint64{2, 1}, nil, "[{a [1]} {b [1]}]"},
		{"aabbcc", []uint64{1, 3, 5}, nil, "[]"},
		{"aabbcc", []uint64{1, 3, 5}, []uint64{1, 3, 4}, "[{b [1]}]"},
	} {
		m := foundedIn(c.zones, 1)
		m.Groups[1].Brokers, m.Groups[1].Before = c.brokers, c.before
		if got := fmt.Sprint(ZoneRisks(m)); got != c.want {
			t.Errorf("zones %s, copies on %v after %v: the risks are %s, want %s", c.zones, c.brokers, c.before, got, c.want)
		}
	}
}
