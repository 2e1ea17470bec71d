package topology

import (
	"encoding/json"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// putMembers is the op that replaces the cluster's membership record (Members). Checkpoints also
// store that record as this op.
type putMembers struct{ members *Members }

// apply returns Exists if the change is based on an outdated version of the record.
func (o putMembers) apply(s *State, _ *Effects) OpResult {
	switch {
	case s.members != nil && o.members.Version != s.members.Version+1:
		return OpResult{Code: Exists}
	case !o.members.Valid(), s.members != nil && !o.members.follow(s.members):
		return OpResult{Code: Invalid, Name: "members"}
	}
	s.members = o.members
	s.links.definitions++ // Federation links carry the name and the id of their cluster.
	return OpResult{}
}

// follow reports whether m is a valid successor of the given record. A successor must not reassign
// a broker's number or a raft id, and must not drop a group.
func (m *Members) follow(before *Members) bool {
	if m.Cluster != before.Cluster || m.Next < before.Next || len(m.Groups) < len(before.Groups) {
		return false
	}
	if !slices.Equal(m.Founders, before.Founders) && len(before.Brokers) > 1 {
		return false // Only a standalone broker may be renamed, since no peer knows its old name.
	}
	for i := range before.Brokers {
		old := &before.Brokers[i]
		now := m.Member(old.Number)
		if now == nil || len(now.RaftIDs) < len(old.RaftIDs) || !slices.Equal(now.RaftIDs[:len(old.RaftIDs)], old.RaftIDs) ||
			(old.State == Removed && now.State != Removed) {
			return false
		}
	}
	for g := range before.Groups {
		if !slices.Equal(m.Groups[g].Founders, before.Groups[g].Founders) {
			return false
		}
	}
	return true
}

func parsePutMembers(r *varint.Reader) op {
	m := new(Members)
	if err := json.Unmarshal(r.Bytes(), m); err != nil {
		r.Fail("members")
	}
	return putMembers{m}
}

// AppendPutMembers appends an op that replaces the membership record.
// The op has no effect unless m's version is the current version plus one; see NextVersion.
func AppendPutMembers(dst []byte, m *Members) []byte {
	b, _ := json.Marshal(m) // Marshaling Members can't fail.
	return varint.AppendBytes(append(dst, byte(opPutMembers)), b)
}
