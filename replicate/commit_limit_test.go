package replicate

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// limitedLearner returns a learner with the limit 1. It has three committed entries of term 1.
func limitedLearner(t *testing.T) *member {
	m := newMember(Config{ID: 1, CommitLimit: func() uint64 { return 1 }})
	m.log.members = Members{Voters: []uint64{2}, Learners: []uint64{1}}
	testsupport.Must(t, m.start())
	testsupport.Must(t, m.node.Step(appendOf(1, 0, 0, 3, Entry{Term: 1, Index: 1}, Entry{Term: 1, Index: 2}, Entry{Term: 1, Index: 3})))
	flush(t, m)
	return m
}

func TestALearnerAppliesOnlyWhatItsOwnerAllows(t *testing.T) {
	m := limitedLearner(t)
	expect := func(after string, want uint64) {
		t.Helper()
		flush(t, m)
		if got := m.position().Index; got != want {
			t.Fatalf("BROKEN PROMISE: after %s, the learner has applied %d, want %d", after, got, want)
		}
	}
	expect("an append", 1)
	_, err := m.node.Offer(entry.Position{Term: 1, Index: 3})
	testsupport.Must(t, err)
	expect("the offer of a checkpoint", 1)
	m.node.CommitTo(entry.Position{Term: 1, Index: 2})
	expect("a cut", 2)

	testsupport.Must(t, m.node.Step(appendOf(1, 1, 3, 4, Entry{Term: 1, Index: 4})))
	testsupport.Must(t, m.advance())
	m.node.CommitTo(entry.Position{Term: 1, Index: 4})
	expect("a cut that was not on the disk", 2)
}

func TestAPositionIsStoredOnlyOnceItIsOnTheDisk(t *testing.T) {
	m := limitedLearner(t)
	expect := func(what string, p entry.Position, want bool) {
		t.Helper()
		if got := m.node.Stores(p); got != want {
			t.Errorf("BROKEN PROMISE: %s is stored: %v, want %v", what, got, want)
		}
	}
	expect("a synced entry", entry.Position{Term: 1, Index: 3}, true)
	expect("a later leader's entry in its place", entry.Position{Term: 2, Index: 3}, false)
	testsupport.Must(t, m.node.Step(appendOf(1, 1, 3, 4, Entry{Term: 1, Index: 4})))
	testsupport.Must(t, m.advance())
	expect("an entry before its sync", entry.Position{Term: 1, Index: 4}, false)
	flush(t, m)

	at := entry.Position{Term: 1, Index: 9}
	_, err := m.install(checkpoint{at, make([]Entry, at.Index), m.node.Members()})
	testsupport.Must(t, err)
	expect("a checkpoint before its write", at, false)
	flush(t, m)
	expect("a written checkpoint", at, true)
}

func TestADistantMemberPinsLittleOfTheLog(t *testing.T) {
	c := newCluster(t, 3, Config{RetainUnreachable: 128 << 10, HasRoom: func(uint64) bool { return true }})
	leader := c.elect(t)
	leader.node.Distant().Set([]uint64{3})
	for range 16 {
		propose(t, leader, strings.Repeat("x", 64<<10))
		c.exchange(t, 1, 2)
	}
	if from := leader.node.RetainFrom(); from < 12 {
		t.Errorf("the leader keeps its log from %d on for a slow member, want only its end", from)
	}
	leader.node.Transfers().Started(3, entry.Position{Term: 1, Index: 2})
	if from := leader.node.RetainFrom(); from < 12 {
		t.Errorf("the leader keeps its log from %d on for a transfer, want only its end", from)
	}
}
