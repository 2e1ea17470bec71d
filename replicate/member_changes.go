package replicate

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// This file proposes and applies changes of a group's members, and says when such a change is certain.

// MemberChanges tracks the changes of a group's members. Only the Node's owner may use it.
type MemberChanges struct {
	view  *view
	count int
	at    uint64 // see LastIndex
}

// Members returns the group's configuration as of the last applied entry.
func (n *Node) Members() Members { return n.storage.members.clone() }

// MemberChanges returns the part of the Node that tracks the changes of its members.
func (n *Node) MemberChanges() *MemberChanges { return &n.changes }

// Count returns how many times the configuration has changed. Comparing this count is
// cheaper than comparing two Members values.
func (c *MemberChanges) Count() int { return c.count }

// LastIndex returns the index at which the log ended when the members last changed, as far as this leader
// knows. The entries up to that index may have been proposed before the change was committed. Three events set the
// index to the log's end:
//
//  1. This leader proposes a change. Other members may apply it first, so the list of members is uncertain from here.
//  2. This member applies a change.
//  3. This member becomes the leader, because its log may hold a change that an earlier leader has proposed. This
//     event never lowers the index.
//
// For example, a change is proposed as entry 10, and the index becomes 10. The entries 11 and 12 follow before the
// change is applied, so applying it raises the index to 12. Durable is true once entry 13 is applied.
func (c *MemberChanges) LastIndex() uint64 { return c.at }

// Durable reports, on a leader, whether a majority has recorded on disk that the latest membership change is
// committed. Until then a removed member may still be needed: if all members crashed, they would restart with the old
// configuration and need the removed member's vote again.
//
// A member writes its commit index to disk only together with new entries. An entry above LastIndex was
// proposed after the change was committed, so it takes that commit index along. Once this leader has applied such an
// entry, a majority has stored both.
func (c *MemberChanges) Durable() bool { return c.view.applied.Index > c.at }

// mayLoseSecondVoter reports whether the group has two voters, and this leader may have an unapplied change of the
// members. The leader then proposes nothing, because the group could end up without a leader for ever. Suppose that the
// leader A has proposed the removal of B as entry 10, and went on to propose entry 11:
//
//  1. B applies its own removal, and stores entry 11.
//  2. A crashes, loses entry 11, and restarts with both voters in its configuration.
//  3. A needs B's vote, but doesn't get it, because A's log is shorter. B is removed, so it can't campaign itself.
func (c *MemberChanges) mayLoseSecondVoter() bool {
	// c.at can lie beyond the log's end, if another leader has truncated the log since.
	mayHaveUnappliedChange := c.view.applied.Index < min(c.at, c.view.lastProposed())
	return len(c.view.storage.members.Voters) == 2 && mayHaveUnappliedChange
}

// ProposeConfChange proposes a change of the group's members. If an earlier change is not applied
// yet, raft appends an empty entry instead of the new change.
//
// Errors: ErrNotLeader, errBusy, errFailed.
func (n *Node) ProposeConfChange(change raftpb.ConfChangeI) (err error) {
	if n.err != nil {
		return n.err
	}
	if n.role != Leader {
		return ErrNotLeader
	}
	if n.changes.mayLoseSecondVoter() {
		return errBusy
	}
	defer n.recoverRaft(&err)
	n.dirty = true
	if err := n.raft.ProposeConfChange(change); err != nil {
		return n.refusal(err)
	}
	n.proposed++
	// This is event 1 of MemberChanges.LastIndex. Optimizations that depend on the list of members, such as a confirm before
	// the commit, check that index and stay off from here on, until the list is certain again.
	n.changes.at = n.lastProposed()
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
	change, err := parseConfChange(e)
	if err != nil {
		return fmt.Errorf("entry %d/%d: %w", e.GetTerm(), e.GetIndex(), err)
	}
	n.storage.members = membersOf(n.raft.ApplyConfChange(change))
	n.changes.count++
	// This is event 2 of MemberChanges.LastIndex.
	n.changes.at = n.lastProposed()
	n.dirty = true
	// If this leader has become the only voter, raft would never confirm a pending request. So repeat it.
	if number, isPending := n.reads.pending(); isPending {
		n.ReadIndex(number)
	}
	return nil
}

// parseConfChange decodes an entry that changes the members, in either of raft's two formats.
func parseConfChange(e *raftpb.Entry) (raftpb.ConfChangeI, error) {
	switch e.GetType() {
	case raftpb.EntryConfChange:
		change := new(raftpb.ConfChange)
		return change, proto.Unmarshal(e.GetData(), change)
	case raftpb.EntryConfChangeV2:
		change := new(raftpb.ConfChangeV2)
		return change, proto.Unmarshal(e.GetData(), change)
	}
	return nil, fmt.Errorf("unknown kind %d", e.GetType())
}

// VoterCount returns the number of voters as of the last applied entry. The Apply callback may call it.
func (n *Node) VoterCount() int { return len(n.storage.members.Voters) }
