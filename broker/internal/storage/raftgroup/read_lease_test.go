package raftgroup

import (
	"testing"
	"time"
)

// newLeaderWithLeases returns a leader that serves, and holds no read lease yet.
func newLeaderWithLeases(t *testing.T) *loopUnderTest {
	u := newLoopUnderTest(t, Config{Clustered: true, ReadLease: ReadLease})
	u.elapse(2 * ReadLease)
	return u
}

func (u *loopUnderTest) elapse(d time.Duration) {
	u.clock = u.clock.Add(d)
	u.Round()
}

func (u *loopUnderTest) read() { u.AfterLeasedRead(func() { u.told = append(u.told, "read") }) }

// readWithRound expects a read to wait for a ReadIndex round, which takes the given time.
func (u *loopUnderTest) readWithRound(takes time.Duration) {
	u.t.Helper()
	u.read()
	u.expect()
	u.clock, u.consensus.readConfirmed = u.clock.Add(takes), u.reads.round
	u.expect("read")
}

func TestAReadLeaseCountsFromTheStartOfItsRound(t *testing.T) {
	u := newLeaderWithLeases(t)
	u.readWithRound(ReadLease - 1)
	u.read()
	u.expect("read")
	u.elapse(1)
	u.readWithRound(ReadLease)
	u.readWithRound(0)
}

func TestAReadNearTheEndOfALeaseRenewsIt(t *testing.T) {
	u := newLeaderWithLeases(t)
	u.readWithRound(0)
	for range 3 {
		u.elapse(ReadLease * 7 / 8)
		u.read()
		u.expect("read")
		u.consensus.readConfirmed = u.reads.round
		u.expect()
	}
}

func TestANewLeaderWaitsUntilFormerLeasesHaveEnded(t *testing.T) {
	u := newLeaderWithLeases(t)
	u.consensus.term = 0
	u.elapse(ReadLease)
	u.consensus.term = 3
	u.elapse(ReadLease)
	u.elapse(ReadLease)
	if u.Term() != 0 || !u.alarm.at.After(u.clock) {
		t.Fatalf("one lease after the election, the term is %d and the alarm is at %v; want 0 and a later time", u.Term(), u.alarm.at)
	}
	u.elapse(ReadLease / 4)
	if u.Term() != 3 {
		t.Errorf("the term is %d after the wait, want 3", u.Term())
	}
}

func TestAReadLeaseEndsWithAnyDoubt(t *testing.T) {
	for name, doubt := range map[string]func(*loopUnderTest){
		"a transfer": func(u *loopUnderTest) { u.consensus.transferring = true },
		"a barrier":  func(u *loopUnderTest) { u.consensus.silent = true },
		"deposed":    func(u *loopUnderTest) { u.consensus.term = 0 },
		"stopped":    func(u *loopUnderTest) { u.End(ErrStopping) },
	} {
		u := newLeaderWithLeases(t)
		u.readWithRound(0)
		before := u.HoldsReadLease()
		doubt(u)
		u.Round()
		if !before || u.HoldsReadLease() {
			t.Errorf("%s: the leader held a lease before: %t, and after: %t; want true and false", name, before, u.HoldsReadLease())
		}
	}
}

func TestALeasedReadWaitsForEarlierSubmissions(t *testing.T) {
	u := newLeaderWithLeases(t)
	u.readWithRound(0)
	u.submit(1, atMajority, false)
	u.read()
	u.expect()
	u.consensus.commit = 1
	u.expect("1 done", "read")
}
