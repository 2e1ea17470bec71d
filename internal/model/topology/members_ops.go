package topology

import (
	"encoding/json"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// putMembers is the op that replaces the cluster's membership record (Members). Checkpoints also
// store that record as this op.
type putMembers struct{ members *memberlist.Members }

// apply returns Exists if the change is based on an outdated version of the record.
func (o putMembers) apply(s *State, _ *Effects) OpResult {
	switch {
	case s.members != nil && o.members.Version != s.members.Version+1:
		return OpResult{Code: Exists}
	// Follows refuses a record that, for example, drops a group or reassigns a broker's number.
	case !o.members.Valid(), s.members != nil && !o.members.Follows(s.members):
		return OpResult{Code: Invalid, Name: "members"}
	}
	s.members = o.members
	// Make the brokers plan their links again. Federation links carry the cluster's name and id, which may come
	// from this record.
	s.linkDefinitions++
	return OpResult{}
}

func parsePutMembers(r *varint.Reader) op {
	m := new(memberlist.Members)
	if err := json.Unmarshal(r.Bytes(), m); err != nil {
		r.Fail("members")
	}
	return putMembers{m}
}

// AppendPutMembers appends an op that replaces the membership record.
// The op has no effect unless m's version is the current version plus one; see Members.NextVersion.
func AppendPutMembers(dst []byte, m *memberlist.Members) []byte {
	b, _ := json.Marshal(m) // Marshaling Members can't fail.
	return varint.AppendBytes(append(dst, byte(opPutMembers)), b)
}

// Members returns the cluster's members, or nil before format level 1.
func (s *State) Members() *memberlist.Members { return s.members }
