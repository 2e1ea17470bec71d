package replicate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Members is a group's configuration: the raft ids of voters and learners. Like the state machine,
// the configuration is part of the group's state at a log position. So the Node's owner stores the
// configuration with each checkpoint.
type Members struct {
	// Voters elect leaders and commit entries. Learners only get a copy of the log.
	Voters, Learners []uint64
	// VotersOutgoing and LearnersNext are empty except during a joint consensus, which
	// needs majorities of both the old and the new voters (Raft thesis, section 4.3).
	VotersOutgoing, LearnersNext []uint64
	// AutoLeave is whether raft ends the joint consensus by itself.
	AutoLeave bool
}

// ErrMembers is returned for bytes that are not a valid encoding of Members. Install also returns
// it if this member is not in the snapshot's configuration.
var ErrMembers = errors.New("replicate: bad members")

// Empty reports whether there is no member.
func (m Members) Empty() bool { return len(m.Voters)+len(m.Learners) == 0 }

// Has reports whether id is a voter or a learner.
func (m Members) Has(id uint64) bool {
	return slices.Contains(m.Voters, id) || slices.Contains(m.Learners, id) || slices.Contains(m.VotersOutgoing, id)
}

// sole reports whether id is the only member.
func (m Members) sole(id uint64) bool {
	return len(m.Voters) == 1 && m.Voters[0] == id && len(m.Learners)+len(m.VotersOutgoing) == 0
}

// Equal reports whether m and other are the same members in the same roles.
func (m Members) Equal(other Members) bool {
	return m.AutoLeave == other.AutoLeave &&
		slices.Equal(m.Voters, other.Voters) && slices.Equal(m.Learners, other.Learners) &&
		slices.Equal(m.VotersOutgoing, other.VotersOutgoing) && slices.Equal(m.LearnersNext, other.LearnersNext)
}

// AppendMembers appends the encoding of m to dst:
//
//	auto-leave flag, 1 byte | 4 lists, each: ( count, uvarint | ids, 8 bytes each, little-endian )
//
// The lists are in the order voters, learners, outgoing voters, next learners.
func AppendMembers(dst []byte, m Members) []byte {
	dst = varint.AppendFlags(dst, m.AutoLeave)
	for _, ids := range [...][]uint64{m.Voters, m.Learners, m.VotersOutgoing, m.LearnersNext} {
		dst = binary.AppendUvarint(dst, uint64(len(ids)))
		for _, id := range ids {
			dst = binary.LittleEndian.AppendUint64(dst, id)
		}
	}
	return dst
}

// ParseMembers decodes the output of AppendMembers and returns the remaining bytes.
func ParseMembers(b []byte) (m Members, rest []byte, err error) {
	r := varint.NewReader(b)
	r.Flags(&m.AutoLeave)
	for _, ids := range [...]*[]uint64{&m.Voters, &m.Learners, &m.VotersOutgoing, &m.LearnersNext} {
		for range r.Count(8) {
			*ids = append(*ids, r.Uint64())
		}
	}
	return m, r.Rest(), r.Err(ErrMembers)
}

// clone makes an independent copy, because raft and the Node's owner both modify their copies.
func (m Members) clone() Members {
	m.Voters, m.Learners = slices.Clone(m.Voters), slices.Clone(m.Learners)
	m.VotersOutgoing, m.LearnersNext = slices.Clone(m.VotersOutgoing), slices.Clone(m.LearnersNext)
	return m
}

func (m Members) state() *raftpb.ConfState {
	m = m.clone()
	return &raftpb.ConfState{
		Voters: m.Voters, Learners: m.Learners,
		VotersOutgoing: m.VotersOutgoing, LearnersNext: m.LearnersNext, AutoLeave: &m.AutoLeave,
	}
}

func membersOf(state *raftpb.ConfState) Members {
	return Members{
		Voters: state.GetVoters(), Learners: state.GetLearners(),
		VotersOutgoing: state.GetVotersOutgoing(), LearnersNext: state.GetLearnersNext(), AutoLeave: state.GetAutoLeave(),
	}
}

// Members returns the group's configuration as of the last applied entry.
func (n *Node) Members() Members { return n.storage.members.clone() }

// MemberChanges returns how many times the configuration has changed. Comparing this count is
// cheaper than comparing two Members values.
func (n *Node) MemberChanges() int { return n.memberChanges }

// MembersChangedAt returns the index at which the log ended when the members last changed, as far as this leader
// knows. The entries up to that index may have been proposed before the change was committed. Three events set the
// index to the log's end:
//
//  1. This leader proposes a change. Other members may apply it first, so the list of members is uncertain from here.
//  2. This member applies a change.
//  3. This member becomes the leader, because its log may hold a change that an earlier leader has proposed. This
//     event never lowers the index.
//
// For example, a change is proposed as entry 10, and the index becomes 10. The entries 11 and 12 follow before the
// change is applied, so applying it raises the index to 12. MembersDurable is true once entry 13 is applied.
func (n *Node) MembersChangedAt() uint64 { return n.membersChangedAt }

// MembersDurable reports, on a leader, whether a majority has recorded on disk that the latest membership change is
// committed. Until then a removed member may still be needed: if all members crashed, they would restart with the old
// configuration and need the removed member's vote again.
//
// A member writes its commit index to disk only together with new entries. An entry above membersChangedAt was
// proposed after the change was committed, so it takes that commit index along. Once this leader has applied such an
// entry, a majority has stored both.
func (n *Node) MembersDurable() bool { return n.applied.Index > n.membersChangedAt }

// mayLoseSecondVoter reports whether the group has two voters, and this leader may have an unapplied change of the
// members. The leader then proposes nothing, because the group could end up without a leader for ever. Suppose that the
// leader A has proposed the removal of B as entry 10, and went on to propose entry 11:
//
//  1. B applies its own removal, and stores entry 11.
//  2. A crashes, loses entry 11, and restarts with both voters in its configuration.
//  3. A needs B's vote, but doesn't get it, because A's log is shorter. B is removed, so it can't campaign itself.
func (n *Node) mayLoseSecondVoter() bool {
	// end is the log's last index, including the proposals that are not handed to the log yet. membersChangedAt can
	// lie beyond it, if another leader has truncated the log since.
	end := n.storage.terms.last + n.proposed
	return len(n.storage.members.Voters) == 2 && n.applied.Index < min(n.membersChangedAt, end)
}

// ProposeConfChange proposes a change of the group's members. If an earlier change is not applied
// yet, raft appends an empty entry instead of the new change.
//
// Errors: ErrNotLeader, ErrBusy, ErrFailed.
func (n *Node) ProposeConfChange(change raftpb.ConfChangeI) (err error) {
	if n.err != nil {
		return n.err
	}
	if n.role != Leader {
		return ErrNotLeader
	}
	if n.mayLoseSecondVoter() {
		return ErrBusy
	}
	defer n.recoverRaft(&err)
	n.dirty = true
	if err := n.raft.ProposeConfChange(change); err != nil {
		return n.refusal(err)
	}
	n.proposed++
	// This is event 1 of MembersChangedAt. Optimizations that depend on the list of members, such as a confirm before
	// the commit, check that index and stay off from here on, until the list is certain again.
	n.membersChangedAt = n.storage.terms.last + uint64(n.proposed)
	return nil
}

// changeMembers applies a committed configuration change. raft panics on an impossible change, such as
// the removal of the last voter. changeMembers turns that panic into an error.
func (n *Node) changeMembers(e *raftpb.Entry) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("entry %d/%d: %v", e.GetTerm(), e.GetIndex(), reason)
		}
	}()
	var change raftpb.ConfChangeI
	switch e.GetType() {
	case raftpb.EntryConfChange:
		v1 := new(raftpb.ConfChange)
		change, err = v1, proto.Unmarshal(e.GetData(), v1)
	case raftpb.EntryConfChangeV2:
		v2 := new(raftpb.ConfChangeV2)
		change, err = v2, proto.Unmarshal(e.GetData(), v2)
	default:
		err = fmt.Errorf("unknown kind %d", e.GetType())
	}
	if err != nil {
		return fmt.Errorf("entry %d/%d: %w", e.GetTerm(), e.GetIndex(), err)
	}
	n.storage.members = membersOf(n.raft.ApplyConfChange(change))
	n.memberChanges++
	// This is event 2 of MembersChangedAt.
	n.membersChangedAt = n.storage.terms.last + uint64(n.proposed)
	n.dirty = true
	// If this leader has become the only voter, raft would never confirm a pending ReadIndex request.
	n.repeatReadIndex()
	return nil
}

// VoterCount returns the number of voters as of the last applied entry. The Apply callback may call it.
func (n *Node) VoterCount() int { return len(n.storage.members.Voters) }
