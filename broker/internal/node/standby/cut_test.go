package standby

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// answerReadings plays the leaders, whose logs end at 5. The callback may change what b2 answers for group 1.
func (b *testBroker) answerReadings(change func(r reading, a *answer)) {
	var mu sync.Mutex
	b.others = func(_ context.Context, to string, q question) answer {
		mu.Lock()
		defer mu.Unlock()
		a := answer{Ends: map[entry.GroupID]entry.Position{q.Reading.Groups[0]: {Term: 1, Index: 5}}}
		if to == "b2" {
			change(*q.Reading, &a)
		}
		return a
	}
}

func refuseIf(refuses bool, a *answer) {
	if refuses {
		*a = answer{Refusal: "no settled leader"}
	}
}

func TestACutOfGrowingLogsSuspendsNothingAndNeedsTheSecondReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t, "b1", Record{})
		end := uint64(5)
		b.answerReadings(func(r reading, a *answer) {
			end++
			a.Ends[1] = entry.Position{Term: 1, Index: end}
			refuseIf(r.Suspend > 0 || r.Proves != (end == 7), a)
		})
		cut, err := b.makeCut(t.Context())
		testsupport.Must(t, err)
		if cut.Of(1).Index != 6 || cut.NeedOf(1).Index != 7 {
			t.Errorf("BROKEN PROMISE: the cut is at %v and needs %v, want 6 and 7", cut.Of(1), cut.NeedOf(1))
		}
	})
}

// The first reading may come from a deposed leader, whose end is never committed.
func TestNoCutSpansAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t, "b1", Record{})
		b.answerReadings(func(r reading, a *answer) {
			if r.Proves {
				a.Ends[1] = entry.Position{Term: 3, Index: 9}
			}
		})
		if cut, err := b.makeCut(t.Context()); err == nil {
			t.Errorf("BROKEN PROMISE: the cut %v is named, although its end may be replaced", cut.Positions)
		}
	})
}

func TestACutNeedsBothReadingsOfAllGroups(t *testing.T) {
	for name, change := range map[string]func(*testBroker, reading, *answer){
		"a group is added": func(b *testBroker, r reading, _ *answer) {
			if !r.Proves {
				b.changeMembers(func(m *memberlist.Members) { m.Groups = append(m.Groups, m.Groups[1]) })
			}
		},
		"a leader refuses both readings": func(_ *testBroker, _ reading, a *answer) { refuseIf(true, a) },
		"a leader can't prove its end":   func(_ *testBroker, r reading, a *answer) { refuseIf(r.Proves, a) },
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBroker(t, "b1", Record{})
			b.answerReadings(func(r reading, a *answer) { change(b, r, a) })
			if cut, err := b.makeCut(t.Context()); err == nil {
				t.Errorf("BROKEN PROMISE: %s, but the cut %v is named", name, cut.Positions)
			}
		})
	}
}

func TestNoCutIsNamedBelowTheLowestLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t, "b1", Record{})
		b.level = topology.LowestLevel - 1
		b.answerReadings(func(reading, *answer) {})
		if cut, err := b.makeCut(t.Context()); err == nil {
			t.Errorf("BROKEN PROMISE: the cut %v is named, although an older standby would drop what it needs", cut.Positions)
		}
	})
}

func TestOnlyTheTopologysLeaderNamesACut(t *testing.T) {
	for name, leads := range map[string]bool{"b1": true, "b2": false} {
		synctest.Test(t, func(t *testing.T) {
			b := newBroker(t, name, Record{})
			b.answerReadings(func(reading, *answer) {})
			cut, err := b.makeCut(t.Context())
			if named := err == nil && slices.Equal(cut.Positions, cutAt(5, 5).Positions); named != leads {
				t.Errorf("%s answers with %v and %v, want a cut only from b1", name, cut, err)
			}
		})
	}
}

// A standby asks after the end of its transfer. An older cut may have messages that the transfer has skipped.
func TestACutBeginsAfterItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t, "b1", Record{})
		var end uint64
		b.answerReadings(func(_ reading, a *answer) { a.Ends[1] = entry.Position{Term: 1, Index: end} })
		for end = 5; end <= 6; end++ {
			cut, err := b.nextCut(t.Context())
			testsupport.Must(t, err)
			if got := cut.Of(1).Index; got != end {
				t.Fatalf("BROKEN PROMISE: the cut is at %d, but the log had reached %d before the request", got, end)
			}
		}
	})
}

func TestOnlyALearnerGetsACut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t, "b1", Record{})
		b.startReplica(entry.Topology)
		b.answerReadings(func(reading, *answer) {})
		for asker, isLearner := range map[string]bool{"s1": true, "b2": false, "stranger": false} {
			if a, err := b.answerCutRequest(t.Context(), asker, cutRequest{}); (a.Cut != nil) != isLearner {
				t.Errorf("%s gets %v and %v, want a cut only for a learner", asker, a.Cut, err)
			}
		}
	})
}

// startLeader returns the replica of group 1 at b1, which leads it.
func startLeader(t *testing.T) *replica {
	r := newBroker(t, "b1", Record{}).startReplica(1)
	r.do(r.node.Campaign)
	return r
}

func TestOnlyASettledLeaderAnswersAReading(t *testing.T) {
	addLearner := &raftpb.ConfChange{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(4))}
	for name, c := range map[string]struct {
		trouble      func(*replica) error
		tells, shows bool // it answers a plain reading, and one that must prove its end
	}{
		"a leader": {func(*replica) error { return nil }, true, true},
		"a mirror": {func(r *replica) error { return r.node.RaiseTerm(9) }, false, false},
		"a leader whose members have just changed": {func(r *replica) error { return r.node.ProposeConfChange(addLearner) }, false, false},
		"a leader that may be deposed": {func(r *replica) error {
			r.mirrorIsSilent.Store(true)
			return nil
		}, true, false},
		"a leader whose end is not committed": {func(r *replica) error {
			r.mirrorStoresNothing.Store(true)
			_, err := r.node.Propose(nil)
			return err
		}, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := startLeader(t)
			r.do(func() error { return c.trouble(r) })
			for i, want := range []bool{c.tells, c.shows} {
				question := reading{Groups: []entry.GroupID{1}, Proves: i == 1}
				ends, err := r.broker.readEnds(t.Context(), question)
				if (err == nil) != want || (want && ends[1] != r.status().Last) {
					t.Errorf("%s answers %+v with %v and %v, want an end: %v", name, question, ends, err, want)
				}
			}
		})
	}
}

func TestALeaderThatIsDeposedDuringAReadingGivesNoEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startLeader(t)
		r.mirrorStoresNothing.Store(true)
		r.submit()
		replacement := &raftpb.Message{
			Type: raftpb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2)), LogTerm: new(uint64(1)), Index: new(uint64(1)),
			Entries: []*raftpb.Entry{{Term: new(uint64(2)), Index: new(uint64(2))}}, Commit: new(uint64(2)),
		}
		time.AfterFunc(readingTime/4, func() { r.loop.Call(func() { _ = r.node.Step(replacement) }) }) // An error also fails the loop.
		if ends, err := r.broker.readEnds(t.Context(), reading{Groups: []entry.GroupID{1}, Proves: true}); err == nil {
			t.Errorf("BROKEN PROMISE: a deposed leader answers with %v, but the log ends at %v", ends[1], r.status().Last)
		}
	})
}

func TestAReadingSuspendsProposalsForABoundedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startLeader(t)
		ends, err := r.broker.readEnds(t.Context(), reading{Groups: []entry.GroupID{1}, Suspend: time.Hour})
		testsupport.Must(t, err)
		r.submit()
		if last := r.status().Last; last != ends[1] {
			t.Fatalf("the log has grown from %v to %v, want it suspended", ends[1], last)
		}
		<-time.After(2 * maxSuspension)
		if r.status().Last == ends[1] {
			t.Errorf("the group is still suspended, want it to resume after %v", maxSuspension)
		}
	})
}
