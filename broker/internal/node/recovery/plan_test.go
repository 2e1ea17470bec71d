package recovery

import (
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// scene has five brokers with the raft ids 1 to 5, and one group on b1, b2 and b3. The last two run without their data.
type scene struct {
	members *memberlist.Members
	survey
}

func newScene() *scene {
	m := placement.FoundingMembers(placement.LayoutConfig{Cluster: []string{"b1", "b2", "b3", "b4", "b5"}, Groups: 1}, 1)
	m.Version, m.Cluster = 1, 1
	for i := range m.Brokers {
		m.Brokers[i].RaftIDs = []uint64{uint64(i + 1)}
	}
	m.Groups[0].Founders = []uint64{1, 2, 3, 4, 5}
	m.Groups[1] = memberlist.Placement{Brokers: []uint64{1, 2, 3}, Founders: []uint64{1, 2, 3}}
	s := &scene{m, survey{reports: map[string]report{}, emptied: []string{"b2", "b3"}}}
	s.runs("b1", 1, 2, 10, 1, 2, 3)
	s.runs("b4", 4, 0, 0)
	s.runs("b5", 5, 0, 0)
	return s
}

func (s *scene) runs(name string, id, term, index uint64, voters ...uint64) {
	s.reports[name] = report{RaftID: id, Groups: map[entry.GroupID]replica{1: {Last: entry.Position{Term: term, Index: index}, Term: term, Voters: voters}}}
}

func (s *scene) plan(t *testing.T) *plan {
	p, err := newPlan(s.members, s.survey)
	testsupport.Must(t, err)
	return p
}

func TestAPlanChoosesTheMostCompleteReplica(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*scene)
		survivor  uint64 // 0 if the group is not lost
		givenUp   string
		objection string
	}{
		"one survivor":                  {func(*scene) {}, 1, "b2 b3", ""},
		"a majority":                    {func(s *scene) { s.runs("b2", 2, 2, 9, 1, 2, 3) }, 0, "", ""},
		"a broker is only down":         {func(s *scene) { s.emptied = []string{"b2"} }, 1, "b2 b3", "start b3"},
		"a replacement has no vote":     {func(s *scene) { s.runs("b2", 22, 0, 0, 1, 2, 3) }, 1, "b3", ""},
		"a learner has a later term":    {func(s *scene) { s.runs("b4", 4, 3, 8, 1, 2, 3) }, 4, "b2 b3", ""},
		"a former voter has no replica": {func(s *scene) { s.runs("b1", 1, 2, 10, 1, 4, 5) }, 1, "b2 b3", ""},
		"no survivor":                   {func(s *scene) { s.runs("b1", 11, 0, 0) }, 4, "b2 b3", ""},
		"a new group":                   {func(s *scene) { s.runs("b1", 1, 0, 0); s.runs("b2", 2, 0, 0) }, 0, "", ""},
		"a standby has more": {func(s *scene) {
			s.members.Brokers[4].State = memberlist.Standby
			s.members.Groups[0].Brokers = []uint64{1, 2, 3, 4}
			s.runs("b5", 5, 2, 11, 1, 2, 3)
		}, 1, "b2 b3", "the standby b5 has more of group 1"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene()
			c.change(s)
			p := s.plan(t)
			next, err := p.decide()
			testsupport.Must(t, err)
			if got := next.Groups[1].Recovery.Survivor; got != c.survivor || strings.Join(p.givenUp, " ") != c.givenUp {
				t.Errorf("the plan chooses %d and gives up %v, want %d and %q", got, p.givenUp, c.survivor, c.givenUp)
			}
			if got := p.objection(); !strings.HasPrefix(got, c.objection) || (got == "") != (c.objection == "") {
				t.Errorf("the objection is %q, want %q", got, c.objection)
			}
			if !next.Valid() || !next.Follows(s.members) {
				t.Errorf("the topology would refuse the members %+v", next)
			}
		})
	}
}

func TestARecoveryIsDecidedOnceUnlessItsSurvivorIsLost(t *testing.T) {
	s := newScene()
	first, err := s.plan(t).decide()
	testsupport.Must(t, err)
	s.members = first
	if p := s.plan(t); len(p.lost) != 0 || !slices.Equal(p.pending, []entry.GroupID{1}) {
		t.Errorf("a second plan has the lost groups %v and the pending ones %v, want only group 1 pending", p.lost, p.pending)
	}
	s.reports["b1"].Groups[1] = replica{Term: first.Groups[1].Recovery.Begins.Term + 1}
	if p := s.plan(t); len(p.lost) != 1 {
		t.Errorf("the lost groups are %v, want group 1, whose survivor has taken over and dropped its replica", p.lost)
	}
	delete(s.reports, "b1")
	second, err := s.plan(t).decide()
	testsupport.Must(t, err)
	before, after := first.Groups[1].Recovery.Begins, second.Groups[1].Recovery.Begins
	if after.Term < before.Term+termJump || after.Index < before.Index+indexJump || !second.Named("b1").IsAbandoned() {
		t.Errorf("the second recovery begins at %v with %+v, want far beyond %v, and b1 given up", after, second.Named("b1"), before)
	}
}

func TestABrokerThatAnotherOneReachesIsNotGivenUp(t *testing.T) {
	s := newScene()
	s.reports["b5"] = report{RaftID: 5, Reaches: []string{"b3"}}
	if _, err := newPlan(s.members, s.survey); err == nil || !strings.Contains(err.Error(), "b3 is not lost, because b5 reaches it") {
		t.Errorf("the plan has the error %v, want that b3 is not lost", err)
	}
}

func TestARecoveredGroupCountsAllRunningBrokersThatCanHoldIt(t *testing.T) {
	for draining, want := range [][]uint64{{1, 4, 5}, {1, 5}, {1}} {
		s := newScene()
		for i := range draining {
			s.members.Brokers[3+i].State = memberlist.Draining
		}
		next, err := s.plan(t).decide()
		testsupport.Must(t, err)
		if placed := next.Groups[1]; !slices.Equal(placed.Brokers, want) || len(placed.Before) > 0 {
			t.Errorf("with %d draining brokers, the group has the placement %+v, want the brokers %v at once", draining, placed, want)
		}
	}
}
