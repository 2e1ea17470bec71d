package topology

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// sampleMembers returns a cluster of two brokers. Its queue group prefers b2 as leader.
func sampleMembers(cluster uint64) *memberlist.Members {
	return &memberlist.Members{
		Version: 1, Cluster: cluster, Founders: []string{"b1", "b2"}, Next: 3, Replicas: 2,
		Brokers: []memberlist.Member{
			{Number: 1, Name: "b1", State: memberlist.Active, RaftIDs: []uint64{11}, Backbone: "b1:6222"},
			{Number: 2, Name: "b2", State: memberlist.Active, RaftIDs: []uint64{12}, AMQP: []string{"amqp://b2:5672"}},
		},
		Groups: []memberlist.Placement{{Brokers: []uint64{1, 2}, Founders: []uint64{11, 12}}, {Brokers: []uint64{2, 1}, Founders: []uint64{11, 12}}},
	}
}

// altered applies the callback to the next version of m, and returns an op that stores the result.
func altered(m *memberlist.Members, change func(*memberlist.Members)) []byte {
	next := m.NextVersion()
	change(next)
	return AppendPutMembers(nil, next)
}

func TestNumbersAndRaftIDsAreNeverUsedAgain(t *testing.T) {
	d := newDriver(t)
	first := sampleMembers(7)
	for _, c := range []struct {
		what string
		ops  func(now *memberlist.Members) []byte
		want Code
	}{
		{"the first version of the members", func(*memberlist.Members) []byte { return AppendPutMembers(nil, first) }, OK},
		{"a competing first version", func(*memberlist.Members) []byte { return AppendPutMembers(nil, sampleMembers(8)) }, Exists},
		{"a new raft id", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) { m.Brokers[1].RaftIDs = []uint64{12, 13} })
		}, OK},
		{"a change based on an outdated version", func(*memberlist.Members) []byte {
			return altered(first, func(m *memberlist.Members) { m.Replicas = 1 })
		}, Exists},
		{"an earlier raft id is forgotten", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) { m.Brokers[1].RaftIDs = []uint64{13} })
		}, Invalid},
		{"the cluster id changes", func(m *memberlist.Members) []byte { return altered(m, func(m *memberlist.Members) { m.Cluster = 9 }) }, Invalid},
		{"the cluster's founders change", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) { m.Founders = []string{"b1"} })
		}, Invalid},
		{"a group's founders change", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) { m.Groups[1].Founders = []uint64{11} })
		}, Invalid},
		{"a group is dropped from the list", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) { m.Groups = m.Groups[:1] })
		}, Invalid},
		{"b3 joins", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) {
				m.Brokers, m.Next = append(m.Brokers, memberlist.Member{Number: 3, Name: "b3", State: memberlist.Joining, RaftIDs: []uint64{14}}), 4
			})
		}, OK},
		{"b3's number would be reused", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) { m.Brokers, m.Next = m.Brokers[:2], 3 })
		}, Invalid},
		{"b3 is dropped from the list", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) { m.Brokers = m.Brokers[:2] })
		}, Invalid},
		{"b3 is marked as removed", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) { m.Brokers[2].State = memberlist.Removed })
		}, OK},
		{"b3 becomes active again", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) { m.Brokers[2].State = memberlist.Active })
		}, Invalid},
		{"a new broker reuses b3's name", func(m *memberlist.Members) []byte {
			return altered(m, func(m *memberlist.Members) {
				m.Brokers, m.Next = append(m.Brokers, memberlist.Member{Number: 4, Name: "b3", State: memberlist.Joining, RaftIDs: []uint64{15}}), 5
			})
		}, OK},
	} {
		before := d.state.Members()
		if got := d.do(c.ops(before)).Code; got != c.want {
			t.Errorf("%s: the result is %v, want %v", c.what, got, c.want)
		}
		if changed := d.state.Members() != before; changed != (c.want == OK) {
			t.Errorf("%s: members changed = %t, want them changed if and only if the result is OK", c.what, changed)
		}
		d.restart()
	}
	m := d.state.Members()
	if b := m.Member(2); m.Version != 5 || m.Cluster != 7 || b.RaftID() != 13 || m.OwnerOf(12) != b || m.OwnerOf(15).Number != 4 {
		t.Errorf("the final members are %+v, want version 5 of cluster 7, where broker 2 has raft ids 12 and 13, and broker 4 has raft id 15", m)
	}
}

func TestInconsistentMembersAreInvalid(t *testing.T) {
	for what, spoil := range map[string]func(*memberlist.Members){
		"no version":                     func(m *memberlist.Members) { m.Version = 0 },
		"no founder":                     func(m *memberlist.Members) { m.Founders = nil },
		"no broker":                      func(m *memberlist.Members) { m.Brokers = nil },
		"no group":                       func(m *memberlist.Members) { m.Groups = nil },
		"no cluster":                     func(m *memberlist.Members) { m.Cluster = 0 },
		"no replicas":                    func(m *memberlist.Members) { m.Replicas = 0 },
		"a number not yet assigned":      func(m *memberlist.Members) { m.Next = 2 },
		"a duplicate number":             func(m *memberlist.Members) { m.Brokers[1].Number = 1 },
		"a duplicate name":               func(m *memberlist.Members) { m.Brokers[1].Name = "b1" },
		"a duplicate raft id":            func(m *memberlist.Members) { m.Brokers[1].RaftIDs = []uint64{12, 11} },
		"no raft id":                     func(m *memberlist.Members) { m.Brokers[1].RaftIDs = nil },
		"an unknown state":               func(m *memberlist.Members) { m.Brokers[1].State = "lost" },
		"a replica at an unknown broker": func(m *memberlist.Members) { m.Groups[1].Brokers = []uint64{3} },
		"two replicas at one broker":     func(m *memberlist.Members) { m.Groups[1].Brokers = []uint64{2, 2} },
		"an unknown previous broker":     func(m *memberlist.Members) { m.Groups[1].Before = []uint64{3} },
		"a replica at a removed broker":  func(m *memberlist.Members) { m.Brokers[1].State = memberlist.Removed },
		"a founder that is unknown":      func(m *memberlist.Members) { m.Groups[1].Founders = []uint64{5} },
	} {
		d, m := newDriver(t), sampleMembers(7)
		spoil(m)
		if got := d.do(AppendPutMembers(nil, m)).Code; got != Invalid || d.state.Members() != nil {
			t.Errorf("%s: the result is %v, want Invalid and no stored member list", what, got)
		}
	}
	// A removed broker's name may be reused with a new number.
	m := sampleMembers(7)
	m.Brokers[0].State, m.Brokers[1].Name = memberlist.Removed, "b1"
	m.Groups[0].Brokers, m.Groups[1].Brokers = []uint64{2}, []uint64{2}
	if !m.Valid() {
		t.Error("reusing a removed broker's name is refused, want it accepted")
	}
}

// modelMembers holds the fields of Members that random ops change.
type modelMembers struct {
	cluster, version, replicas uint64
}

func modelOf(m *memberlist.Members) (w modelMembers) {
	if m != nil {
		w = modelMembers{m.Cluster, m.Version, m.Replicas}
	}
	return w
}

func drawMembers(t *rapid.T) step {
	wanted := sampleMembers(rapid.Uint64Range(1, 2).Draw(t, "cluster"))
	wanted.Version, wanted.Replicas = rapid.Uint64Range(1, 4).Draw(t, "version"), rapid.Uint64Range(1, 3).Draw(t, "copies")
	return step{AppendPutMembers(nil, wanted), func(m *model) Code {
		switch known := m.members; {
		case known.version > 0 && wanted.Version != known.version+1:
			return Exists
		case known.version > 0 && wanted.Cluster != known.cluster:
			return Invalid
		}
		m.members = modelOf(wanted)
		return OK
	}}
}
