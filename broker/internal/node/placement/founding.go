package placement

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// FoundingMembers returns the members of a new cluster. Every broker computes the same result without contacting
// the others. Layout.Align adds the cluster's id and the addresses later. The identity is the id of this broker's
// data directory, which a standalone broker uses as its raft id.
func FoundingMembers(c LayoutConfig, identity uint64) *memberlist.Members {
	names, groups := []string{c.Self}, 1
	if len(c.Cluster) > 0 {
		names, groups = c.Cluster, defaultGroups(len(c.Cluster))
	}
	replicas := cmp.Or(c.Replicas, min(len(names), defaultReplicas))
	m := &memberlist.Members{Founders: names, Next: uint64(len(names)) + 1, Replicas: uint64(replicas)}
	everywhere := memberlist.Placement{} // the topology's placement: every broker has a replica
	for i, name := range names {
		id := identity
		if len(c.Cluster) > 0 {
			id = initialID(names, replicas, name)
		}
		b := memberlist.Member{Number: uint64(i) + 1, Name: name, State: memberlist.Active, RaftIDs: []uint64{id}}
		m.Brokers = append(m.Brokers, b)
		everywhere.Brokers, everywhere.Founders = append(everywhere.Brokers, b.Number), append(everywhere.Founders, id)
	}
	m.Groups = []memberlist.Placement{everywhere}
	return withGroups(m, cmp.Or(c.Groups, groups))
}

// initialID returns a founder's raft id. It hashes all founders' names, the number of replicas (unless every broker
// has one), and the founder's own name. So brokers with different settings compute different ids, and can't form a
// cluster by mistake. The id is never 0. Its top bit is clear, because that bit marks joined and replaced brokers.
func initialID(names []string, replicas int, name string) uint64 {
	h := fnv.New64a()
	for _, n := range names {
		h.Write([]byte(n))
		h.Write([]byte{0})
	}
	if replicas < len(names) {
		fmt.Fprintf(h, "%d copies", replicas)
		h.Write([]byte{0})
	}
	h.Write([]byte(name))
	return max(h.Sum64()>>1, 1)
}

// withGroups adds queue groups to m until m has at least the given number. It is used for new
// clusters and clusters created by version 0.1.0. Every broker computes the same placement.
func withGroups(m *memberlist.Members, groups int) *memberlist.Members {
	have := len(m.Groups) - 1
	if groups <= have {
		return m
	}
	var brokers []*memberlist.Member
	for i := range m.Brokers {
		if m.Brokers[i].State != memberlist.Removed {
			brokers = append(brokers, &m.Brokers[i])
		}
	}
	more := *m
	more.Groups = slices.Clone(m.Groups)
	// placeGroups always starts with group 1, so skip its results for the groups that exist.
	for _, chosen := range placeGroups(brokers, min(int(m.Replicas), len(brokers)), groups)[have:] {
		var p memberlist.Placement
		for _, b := range chosen {
			p.Brokers = append(p.Brokers, b.Number)
		}
		for _, b := range brokers { // p.Founders, the group's first raft voters, keeps the order of the member list.
			if slices.Contains(chosen, b) {
				p.Founders = append(p.Founders, b.RaftIDs[0])
			}
		}
		more.Groups = append(more.Groups, p)
	}
	return &more
}
