package placement

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

func TestPinnedGroupIsNotRebalanced(t *testing.T) {
	five := []string{"b1", "b2", "b3", "b4", "b5"}
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: five, Groups: 5}, 0).NextVersion()
	m.Cluster = 1
	for g := range entry.GroupID(5) { // All groups get the same brokers and leader.
		next, err := Pin(m, g+1, []string{"b3", "b1", "b2"}, everybody)
		if err != nil {
			t.Fatal(err)
		}
		if m = next; !m.Valid() {
			t.Fatalf("Pin returned an invalid member list: %+v", m)
		}
		m.Groups[g+1].Before = nil
	}
	if after, moves := settle(t, m); moves > 0 {
		t.Errorf("the pinned groups moved to %+v, want no change", after.Groups)
	}
	if again, err := Pin(m, 2, []string{"b3", "b1", "b2"}, everybody); again != nil || err != nil {
		t.Errorf("repeating Pin = %+v, %v; want no change", again, err)
	}
	if led, err := Pin(m, 2, []string{"b2", "b1", "b3"}, everybody); err != nil || len(led.Groups[2].Before) > 0 || led.Groups[2].Brokers[0] != 2 {
		t.Errorf("Pin with another leader = %+v, %v; want b2 first and no copy moved", led, err)
	}
	// A leaving broker loses its replicas even if they are pinned.
	next, err := Drain(m, "b1", true)
	if err != nil {
		t.Fatal(err)
	}
	next, _ = settle(t, next)
	for g, p := range next.Groups[1:] {
		if slices.Contains(p.Brokers, 1) || len(p.Brokers) != 3 || p.Brokers[0] != 3 {
			t.Errorf("after b1 has left, group %d is on %v, want three other brokers with b3 first", g+1, p.Brokers)
		}
	}
	for g := range entry.GroupID(5) {
		if m, err = Pin(m, g+1, nil, everybody); err != nil {
			t.Fatal(err)
		}
	}
	if after, _ := settle(t, m); spread(sharesOf(after), func(s *share) int { return s.replicas }) > 1 {
		t.Errorf("the unpinned groups are %+v, want an even spread", after.Groups)
	}
}

func TestPinRejectsInvalidPlacements(t *testing.T) {
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3", "b4", "b5"}}, 0).NextVersion()
	m.Brokers[4].State = memberlist.Draining
	away := func(number uint64) bool { return number != 4 }
	for _, c := range []struct {
		group entry.GroupID
		to    string
		says  string
	}{
		{0, "b1 b2 b3", "no queue group"},
		{9, "b1 b2 b3", "no queue group"},
		{1, "b1 b2", "2 brokers are named, and each queue group is on 3"},
		{1, "b1 b2 b9", `no broker "b9"`},
		{1, "b1 b2 b2", "b2 is named twice"},
		{1, "b1 b2 b5", "b5 is draining"},
		{1, "b1 b2 b4", "b4 can't be reached"},
	} {
		if _, err := Pin(m, c.group, strings.Fields(c.to), away); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("pinning group %d to %s: Pin returned %v, want an error with %q", c.group, c.to, err, c.says)
		}
	}
}

// Group 1 gets a fourth replica on b4, which is running but never catches up.
func TestOperatorCanCancelAStuckRebalance(t *testing.T) {
	m := FoundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3", "b4", "b5"}, Replicas: 4, Groups: 1}, 0).NextVersion()
	before := []uint64{1, 2, 3}
	m.Groups[1].Before, m.Groups[1].Brokers = before, []uint64{1, 2, 3, 4}
	accepted := func(next *memberlist.Members, err error) *memberlist.Members {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return next
	}
	for _, c := range []struct {
		command string
		after   *memberlist.Members
		want    []uint64
	}{
		{"drain b2", accepted(Drain(m, "b2", false)), []uint64{1, 2, 3, 4}},
		{"drain b4", accepted(Drain(m, "b4", false)), before},
		{"remove b4", accepted(Drain(m, "b4", true)), before},
		{"set copies 3", accepted(Resize(m, 3, 0, everybody)), before},
		{"move group", accepted(Pin(m, 1, []string{"b1", "b2", "b3", "b5"}, everybody)), []uint64{1, 2, 3, 5}},
	} {
		p := cmp.Or(Rebalance(c.after, everybody, func(uint64) bool { return false }), c.after).Groups[1]
		if !slices.Equal(p.Brokers, c.want) || !slices.Equal(p.Before, before) {
			t.Errorf("after the command \"%s\", the group moves from brokers %v to %v, want a move from %v to %v", c.command, p.Before, p.Brokers, before, c.want)
		}
	}
}
