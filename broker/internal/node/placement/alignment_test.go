package placement

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// applied applies the given member list to the topology and returns the resulting members.
func applied(t *testing.T, s *topology.State, next *memberlist.Members) *memberlist.Members {
	t.Helper()
	index := s.Applied() + 1
	ops := topology.AppendPutMembers(nil, next)
	if err := s.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, ops), new(topology.Effects)); err != nil {
		t.Fatal(err)
	}
	return s.Members()
}

func TestAlignUpdatesTheMembers(t *testing.T) {
	state, config := topology.New(), LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3"}, Groups: 2}
	layout := NewLayout(config, nil, 5)
	ids := layout.InitialVoters(0)
	replaced := func(identity uint64) uint64 {
		return NewLayout(LayoutConfig{Self: "b3", Cluster: config.Cluster}, nil, identity).ReplacementID()
	}
	amqp := make(map[string][]string)
	told := Announced{
		Backbones: map[string]string{"b1": "h1", "b2": "h2", "b3": "h3"},
		AMQP:      amqp, Groups: 3,
	}
	raft := replicate.Members{Voters: []uint64{ids[0], ids[1], replaced(1)}} // b3 was replaced before.
	change := func(what string, want uint64) *memberlist.Members {
		t.Helper()
		m := applied(t, state, layout.Align(state.Members(), raft, told))
		if m == nil || m.Version != want {
			t.Fatalf("%s: the members are %+v, want version %d", what, m, want)
		}
		layout.Update(m)
		if next := layout.Align(m, raft, told); next != nil {
			t.Errorf("%s: a second Align = %+v, want nil", what, next)
		}
		return m
	}
	m := change("after the first Align", 1)
	if b := m.Member(3); m.Cluster == 0 || b.Backbone != "h3" || !slices.Equal(b.RaftIDs, []uint64{ids[2], replaced(1)}) || len(m.Groups) != 4 {
		t.Errorf("the first members are %+v, want a cluster id, 4 groups, and b3 at h3 with both raft ids", m)
	}
	raft.Learners = []uint64{replaced(2)}
	if m = change("after b3 is replaced again", 2); m.Member(3).RaftID() != replaced(2) {
		t.Errorf("b3 is %+v, want its second replacement id", m.Member(3))
	}
	told.Backbones["b2"], amqp["b2"] = "new", []string{"amqp://new"}
	if m = change("after b2 gets a new address", 3); m.Member(2).Backbone != "h2" || !slices.Equal(m.Member(2).AMQP, amqp["b2"]) {
		t.Errorf("b2 is %+v, want its new URL and its old backbone address, unaffected by the leader's flags", m.Member(2))
	}
	// Check the layout that a broker builds from these members at its next start.
	for name, want := range map[string]uint64{"b1": ids[0], "b3": ids[2]} {
		if l := NewLayout(LayoutConfig{Self: name}, m, 5); l.ID() != want || l.Groups() != 3 || l.Name(replaced(2)) != "b3" || l.Name(replaced(9)) != "b3" || !slices.Equal(l.Names(), layout.Names()) {
			t.Errorf("%s builds the layout %+v, want its initial id, 3 groups and the same names", name, l)
		}
	}
}

// The old raft ids of replaced brokers never vote. A new group whose voters included two such ids
// would never elect a leader.
func TestAddedGroupUsesCurrentRaftIDs(t *testing.T) {
	first := FoundingMembers(LayoutConfig{Self: "b1", Cluster: []string{"b1", "b2", "b3", "b4", "b5"}, Replicas: 3, Groups: 1}, 0).NextVersion()
	for i := range first.Brokers {
		first.Brokers[i].RaftIDs = append(first.Brokers[i].RaftIDs, uint64(i+1))
	}
	first.Brokers[4].State = memberlist.Joining
	m := WithGroups(first, 5, everybody)
	for g, p := range m.Groups[2:] {
		for i, number := range p.Brokers {
			if len(p.Brokers) != 3 || number > 4 || p.Founders[i] != number {
				t.Errorf("group %d is %+v, want 3 active brokers with their current raft ids", g+2, p)
			}
		}
	}
	for _, s := range sharesOf(m) {
		if s.replicas < 3 || s.replicas > 4 || s.leads < 1 || s.leads > 2 {
			t.Errorf("broker %d has %d copies and leads %d groups, want it to have 3 or 4 copies and lead 1 or 2 groups", s.number, s.replicas, s.leads)
		}
	}
	if WithGroups(m, 5, everybody) != nil || WithGroups(m, 1, everybody) != nil || len(first.Groups) != 2 {
		t.Error("WithGroups added groups although there are enough, or modified its input")
	}
}
