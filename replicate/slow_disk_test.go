package replicate

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// Regression: the mirror kept each probe for the sake of its last entry, and a response for each.
func TestAMirrorHoldsNoMoreForRepeatedProbesWhileItsDiskHangs(t *testing.T) {
	m := follower(t)
	m.sent = nil
	var entries []Entry
	for index := uint64(2); index < 100; index++ {
		entries = append(entries, Entry{Term: 1, Index: index, Payload: []byte("b")})
		testsupport.Must(t, m.node.Step(appendOf(1, 1, 1, 1, entries...)))
		testsupport.Must(t, m.node.Step(appendOf(1, 1, 2, 1)))   // an empty probe
		testsupport.Must(t, m.node.Step(appendOf(1, 1, 500, 1))) // one that is rejected
		testsupport.Must(t, m.advance())
	}
	if s := m.node.Status(); s.InFlightEntries != 1 || len(m.node.writer.pending.queue[m.node.writer.pending.head].responses) > 4 {
		t.Fatalf("the mirror holds %d entries, with the writes %+v; want the first probe, and each response once", s.InFlightEntries, m.node.writer.pending.queue)
	}
	flush(t, m)
	if len(m.sent) == 0 || m.sent[0].GetIndex() != 2 || m.sent[0].GetReject() {
		t.Fatalf("the mirror has sent %v, want the acknowledgement of entry 2 first", m.sent)
	}
	testsupport.Must(t, m.node.Step(appendOf(1, 1, 1, 1, entries...)))
	flush(t, m)
	if last := m.node.Status().Last.Index; last != 99 {
		t.Errorf("after its sync, the mirror has taken a probe up to %d, want 99", last)
	}
}

func TestANewLeadersProbeIsTakenWhileOlderEntriesWaitForTheDisk(t *testing.T) {
	m := follower(t)
	old := Entry{Term: 1, Index: 2}
	testsupport.Must(t, m.node.Step(appendOf(1, 1, 1, 1, old)))
	testsupport.Must(t, m.advance())
	testsupport.Must(t, m.node.Step(appendOf(2, 1, 1, 1, old, Entry{Term: 2, Index: 3})))
	testsupport.Must(t, m.advance())
	if last := m.node.Status().Last; last.Index != 3 {
		t.Errorf("the log ends at %v, want the new leader's entry 3", last)
	}
}

func TestNoMirrorIsLazyBesideASlowOne(t *testing.T) {
	s, leader := lazyGroup(t)
	leader.node.outbox.lazy.isSlow = func(id uint64) bool { return id == 2 }
	leader.node.Tick()
	s.exchange(nil)
	s.put("small")
	s.advance(leader)
	if leader.node.Outbox().AppendsDelayed() {
		t.Error("the leader delays an entry, although the commit then waits for the slow mirror")
	}
}
