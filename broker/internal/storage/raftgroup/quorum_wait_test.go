package raftgroup

import (
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/replicate"
)

// While a replica is being replaced, a majority of the remaining replicas can commit an entry. The entry
// may then be on fewer disks than the ack quorum "majority" promises.
func TestMajorityQuorumMayNeedMoreCopiesThanCommit(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	u.submit(1, atMajority, false)
	u.consensus.confirms[atMajority] = 0
	u.consensus.commit = 1
	u.expect()
	u.consensus.confirms[atMajority] = 1
	u.expect("1 done")
}

func TestWeakConfirmsGoOutBeforeTheCommitAndStrongOnesAfter(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	u.submit(1, atMajority, false)
	u.submit(2, atLeader, true)
	u.submit(3, 2, true)
	u.submit(4, atAll, false)
	u.submit(5, 4, false)
	u.submit(6, atLeader, true)
	u.expect()
	u.consensus.confirms[atLeader] = 2
	u.expect("2 early")
	u.consensus.confirms[atLeader] = 6
	u.expect() // An earlier unconfirmed submission holds up the later ones.
	u.consensus.confirms[2] = 3
	u.expect("3 early", "6 early")
	u.consensus.commit, u.consensus.confirms[4] = 4, 3
	u.expect("1 done", "2 done", "3 done")
	u.consensus.commit, u.consensus.confirms[4], u.consensus.confirms[2] = 6, 6, 6
	u.expect("5 done", "6 done")
	u.expect()
	u.consensus.confirms[atAll] = 6
	u.expect("4 done")
	u.submit(7, atAll, false)
	u.consensus.commit, u.consensus.confirms[atAll] = 7, 7
	u.expect("7 done") // Submission 7 is confirmed at once, since all replicas have its entry at the commit.
}

func TestADeposedLeaderGivesNoWeakConfirm(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	u.submit(1, atAll, false)
	u.consensus.commit = 1
	u.submit(2, atLeader, true)
	u.submit(3, 2, true)
	u.submit(4, atAll, false)
	u.consensus.term, u.consensus.confirms = 0, map[replicate.Quorum]uint64{atLeader: 9, 2: 9, atAll: 9}
	u.expect("1 not leader", "2 not leader", "3 not leader", "4 not leader")
	// If the broker leads again in a later term, the earlier term's progress must not confirm a resubmission.
	u.consensus.term = 3
	u.consensus.confirms = map[replicate.Quorum]uint64{}
	u.expect()
	u.submit(2, atLeader, true)
	u.expect()
	u.consensus.confirms[atLeader] = 5
	u.expect("2 early")
}

func TestQuorumWaitTimesOut(t *testing.T) {
	u := newLoopUnderTest(t, Config{ConfirmTimeout: time.Minute})
	u.submit(1, atAll, false)
	u.consensus.commit = 1
	u.Round()
	for range 60 {
		u.clock = u.clock.Add(time.Second)
		u.Tick()
	}
	u.submit(2, atAll, false)
	u.consensus.commit = 2
	u.expect()
	u.clock = u.clock.Add(time.Second)
	u.Tick()
	u.expect("1 " + ErrPublishTimeout.Error())
	u.consensus.confirms[atAll] = 2
	u.expect("2 done")
}

func TestTheStopwatchTimesASampleOfConfirmsUntilTheirQuorum(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	var times []time.Duration
	u.OnConfirmed(func(took time.Duration) { times = append(times, took) })
	u.submit(1, atAll, false)
	u.clock = u.clock.Add(stopwatchInterval)
	u.submit(2, atMajority, false)
	u.submit(3, atMajority, false)
	u.clock = u.clock.Add(time.Millisecond)
	u.consensus.commit = 3
	u.expect("2 done", "3 done")
	u.clock = u.clock.Add(time.Millisecond)
	u.consensus.confirms[atAll] = 3
	u.expect("1 done")
	if want := []time.Duration{time.Millisecond, stopwatchInterval + 2*time.Millisecond}; !slices.Equal(times, want) {
		t.Errorf("got the times %v, want %v", times, want)
	}
}
