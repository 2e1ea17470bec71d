package replicate

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// withThreeEntries returns a group whose first member leads. Only the given members have the entries 2 to 4.
func withThreeEntries(t *testing.T, among ...uint64) cluster {
	c := newCluster(t, 3, Config{})
	leader := c.elect(t)
	for _, payload := range []string{"a", "b", "c"} {
		_, err := leader.node.Propose([]byte(payload))
		testsupport.Must(t, err)
		c.exchange(t, among...)
	}
	return c
}

// restartDamaged returns the promise that the member stores.
func (m *member) restartDamaged(t *testing.T, index uint64) (kept *entry.Position) {
	kept = new(entry.Position)
	m.log.state = &HardState{Term: m.log.state.Term + 1, Commit: min(m.log.state.Commit, index-1)}
	m.config.Damaged = index
	m.config.KeepPromise = func(p entry.Position) error {
		if m.log.last() != p {
			t.Errorf("BROKEN PROMISE: the log ends at %v when the promise %v is stored", m.log.last(), p)
		}
		*kept = p
		return nil
	}
	testsupport.Must(t, m.start())
	return kept
}

// campaign reports whether a member wins in a term above all others.
func (c cluster) campaign(t *testing.T, m *member, among ...uint64) bool {
	testsupport.Must(t, m.node.RaiseTerm(5))
	testsupport.Must(t, m.node.Campaign())
	c.exchange(t, among...)
	return m.node.Status().Role == Leader
}

func TestAMemberThatHidesEntriesNeitherLeadsNorElectsALeaderWithoutThem(t *testing.T) {
	c := withThreeEntries(t, 1, 2)
	c[1].restartDamaged(t, 2)
	if c.campaign(t, c[2], 2, 3) || c.campaign(t, c[1], 2, 3) {
		t.Fatal("BROKEN PROMISE: a member leads without the committed entries")
	}
	testsupport.Must(t, c[1].node.Reveal())
	if !c.campaign(t, c[1], 2, 3) || len(c[1].applied) != 5 {
		t.Errorf("after the repair the status is %+v, want a leader that has applied 5 entries", c[1].node.Status())
	}
}

func TestALeaderSendsHiddenEntriesAgain(t *testing.T) {
	c := withThreeEntries(t)
	kept := c[1].restartDamaged(t, 3)
	for range heartbeatTick + 1 {
		c[0].node.Tick()
		c.exchange(t)
	}
	if c[0].node.Status().Role == Leader {
		t.Fatal("the leader that counts on the hidden entries still leads, want it deposed")
	}
	c.elect(t)
	if want := (entry.Position{Term: 1, Index: 4}); *kept != want || c[1].node.Hides() || c[1].log.last() != c[0].log.last() {
		t.Errorf("got the promise %v and the status %+v, want the promise %v and the leader's log", *kept, c[1].node.Status(), want)
	}
}

func TestAGroupGoesOnAfterAllItsMembersHaveRevealedTheirEntries(t *testing.T) {
	c := withThreeEntries(t)
	for i, m := range c {
		kept := m.restartDamaged(t, uint64(2+i))
		flush(t, m)
		testsupport.Must(t, m.node.Reveal())
		if m.node.ReplaysPromised() || *kept != (entry.Position{}) {
			t.Errorf("member %d has a promise left (stored: %v), want none", i+1, *kept)
		}
	}
	if leader := c.elect(t); len(leader.applied) != 5 || string(leader.applied[3].Payload) != "c" {
		t.Errorf("the leader has applied %v, want all entries", leader.applied)
	}
}
