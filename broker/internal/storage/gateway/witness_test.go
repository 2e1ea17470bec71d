package gateway

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

type storedTerms map[entry.GroupID]uint64

func (s storedTerms) HardState(g entry.GroupID) (entry.HardState, bool) {
	return entry.HardState{Term: s[g]}, s[g] != 0
}

type playedLeader struct {
	status  replicate.Status
	members replicate.Members
}

func (l *playedLeader) Status() replicate.Status   { return l.status }
func (l *playedLeader) Members() replicate.Members { return l.members }

// newPlayedLeader returns the voter 1 of three, which leads in the term 5.
func newPlayedLeader() *playedLeader {
	return &playedLeader{
		replicate.Status{Role: replicate.Leader, Leader: 1, Term: 5, Applied: entry.Position{Term: 5, Index: 9}},
		replicate.Members{Voters: []uint64{1, 2, 3}},
	}
}

// sentWitness returns the witness of a question as it reaches the leader of group 1, whose gateway knows the term 5.
func sentWitness(t *testing.T, question groupmsg.Body, prepare func(*Witness)) (sent groupmsg.Witness) {
	c := NewClient(Config{Group: 1, Session: 7, Voters: 3, Self: "b2", Remote: link(func(m groupmsg.Message) bool {
		parsed, err := groupmsg.Parse(m.Append(nil))
		testsupport.Must(t, err)
		sent = parsed.Witness
		return true
	})})
	prepare(&c.Witness)
	c.SetLeader("b1", 5)
	c.Call(question, func(*groupmsg.Reply) {})
	return sent
}

func asVoter(id, storedTerm uint64) func(*Witness) {
	return func(w *Witness) { w.SetReplica(id, storedTerms{1: storedTerm}) }
}

func TestAQuestionIsWitnessedOnlyByAnotherVoterInTheLeadersTerm(t *testing.T) {
	for name, row := range map[string]struct {
		witness func(*Witness)
		want    bool
	}{
		"a voter in the leader's term":           {asVoter(2, 5), true},
		"a voter that has voted in a later term": {asVoter(2, 6), false},
		"a voter in an earlier term":             {asVoter(2, 4), false},
		"the leader itself":                      {asVoter(1, 5), false},
		"a learner or a removed member":          {asVoter(4, 5), false},
		"a broker without a replica":             {func(*Witness) {}, false},
	} {
		for _, question := range []groupmsg.Body{groupmsg.Count{Queue: 3, Reading: groupmsg.Forecast}, groupmsg.Get{Channel: 1, Queue: 3}, groupmsg.ReadIndex{}} {
			if got := IsWitnessed(sentWitness(t, question, row.witness), newPlayedLeader()); got != row.want {
				t.Errorf("BROKEN PROMISE: %s is a witness of a %T: %t, want %t", name, question, got, row.want)
			}
		}
	}
}

func TestAWitnessCountsOnlyIfItIsAMajorityWithTheLeader(t *testing.T) {
	for name, change := range map[string]func(*playedLeader){
		"has four voters":       func(l *playedLeader) { l.members.Voters = []uint64{1, 2, 3, 4} },
		"changes its voters":    func(l *playedLeader) { l.members.VotersOutgoing = []uint64{3, 4, 5} },
		"is no voter any more":  func(l *playedLeader) { l.members.Voters = []uint64{2, 3, 4} },
		"has stepped down":      func(l *playedLeader) { l.status.Role = replicate.Follower },
		"leads in a later term": func(l *playedLeader) { l.status.Term, l.status.Applied.Term = 7, 7 },
		"lacks earlier commits": func(l *playedLeader) { l.status.Applied.Term = 4 },
	} {
		leader := newPlayedLeader()
		change(leader)
		if IsWitnessed(sentWitness(t, groupmsg.ReadIndex{}, asVoter(2, 5)), leader) {
			t.Errorf("BROKEN PROMISE: a leader that %s relies on a witness", name)
		}
	}
}

// The terms of two groups are often equal, and prove nothing about each other.
func TestAQuestionLosesItsWitnessInAnotherGroup(t *testing.T) {
	u := newMovingBroker(t)
	var sent []groupmsg.Witness
	record := link(func(m groupmsg.Message) bool {
		sent = append(sent, m.Witness)
		return true
	})
	u.a.Remote, u.b.Remote = record, record
	u.a.Witness.SetReplica(2, storedTerms{1: 5})
	u.a.Call(groupmsg.Count{Queue: moving}, func(*groupmsg.Reply) {})
	u.release(u.a, u.b)
	if want := []groupmsg.Witness{{Term: 5, Voter: 2}, {}}; !slices.Equal(sent, want) {
		t.Errorf("BROKEN PROMISE: the two groups have got the witnesses %v, want %v", sent, want)
	}
}
