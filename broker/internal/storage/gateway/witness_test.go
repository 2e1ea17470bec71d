package gateway

import (
	"testing"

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

// sentQuestion returns a question as it reaches the leader of group 1, whose gateway knows the term 5.
func sentQuestion(t *testing.T, question *Message, prepare func(*Witness)) (sent *Message) {
	c := NewClient(Config{Group: 1, Session: 7, Voters: 3, Self: "b2", Remote: link(func(m *Message) bool {
		var err error
		sent, err = ParseMessage(m.Append(nil))
		testsupport.Must(t, err)
		return true
	})})
	prepare(&c.Witness)
	c.SetLeader("b1", 5)
	c.Call(question, func(*Message) {})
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
		for _, question := range []*Message{NewCountAs(3, Forecast), NewGet(1, 3, false), NewReadIndex()} {
			if got := sentQuestion(t, question, row.witness).IsWitnessed(newPlayedLeader()); got != row.want {
				t.Errorf("BROKEN PROMISE: %s is a witness of kind %d: %t, want %t", name, question.Kind, got, row.want)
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
		if sentQuestion(t, NewReadIndex(), asVoter(2, 5)).IsWitnessed(leader) {
			t.Errorf("BROKEN PROMISE: a leader that %s relies on a witness", name)
		}
	}
}

// The terms of two groups are often equal, and prove nothing about each other.
func TestAQuestionLosesItsWitnessInAnotherGroup(t *testing.T) {
	followed := sentQuestion(t, NewCountAs(3, Forecast), asVoter(2, 5))
	if sentQuestion(t, followed, func(*Witness) {}).IsWitnessed(newPlayedLeader()) {
		t.Error("BROKEN PROMISE: a question has kept the witness of its former group")
	}
}
