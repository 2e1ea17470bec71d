package replicate

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file handles snapshots. A snapshot is a checkpoint of the leader, sent to a mirror that
// needs entries which the log no longer has.
//
// raft's own mechanism (MsgSnap from the leader, StateSnapshot) is not used, for two reasons. First,
// a snapshot may be gigabytes in size, so the Nodes' owners transfer it. Second, while a mirror is in
// StateSnapshot, the leader waits for a report that may get lost. Instead, the leader's Storage never
// has a snapshot, so raft keeps probing the mirror.
//
// When the transfer is complete, the mirror's owner gives the snapshot's metadata to its local
// raft. raft's response lets the current leader resume replication after the snapshot.
// In the diagram, (at) is the snapshot's position in the log.
//
//	leader's owner                           mirror's owner
//	Transfers.Needed → mirror
//	Started(mirror, at)          offer at ─▶ Offer(at): if false, raft reports
//	                                         its position, and the transfer ends
//	                         commit index ◀─ if true, answers with the log's commit
//	state, members, and the bodies
//	after that commit index ───────────────▶ stores them temporarily
//	                                         Install(at, members): true
//	                                         swaps the state machine, replaces
//	                                         the log by the checkpoint (fsync)
//	                                         Installed(nil)
//	                     MsgAppResp(at) ◀─── raft
//	Ended(mirror)                 done ◀────

// Offer is called on a mirror when the leader proposes to send it a snapshot at a committed position. It reports
// whether this member needs that snapshot. If not, the leader's view was stale, and raft sends this member's position
// to the leader.
func (n *Node) Offer(at entry.Position) (needed bool, err error) {
	if n.err != nil {
		return false, n.err
	}
	if n.writer.isInstalling() || n.role == Leader {
		return false, nil
	}
	floor, last := n.storage.terms.floor().Index, n.storage.terms.last
	// This member has the position if it has committed that far, or if its log has an entry of that index and term.
	has := at.Index <= n.hardState.Commit || (at.Index >= floor && at.Index <= last && n.storage.terms.at(at.Index) == at.Term)
	if !has {
		return true, nil
	}
	defer n.recoverRaft(&err)
	// Make raft report its position. raft does that when it gets a snapshot that it doesn't need, but also commits
	// up to that snapshot. A standby must stay within its commit limit, so its raft gets an empty append instead.
	if n.config.CommitLimit == nil {
		n.snapshot(at, n.storage.members)
	} else {
		n.appendNothing(at, 0)
	}
	return false, nil
}

// Install makes raft adopt a snapshot at a position that the group has committed. The owner has
// already received the snapshot's state, members, live message bodies and history. The history says where each of the
// group's latest terms begins, and may be empty.
//
// If Install returns true:
//  1. The state machine now has the snapshot's state: the next entry to be applied is
//     at.Index+1.
//  2. The owner replaces the group's entries in the log with the checkpoint, and calls
//     Installed once that is durable.
//  3. Until then the Node hands nothing to the log.
//
// If Install returns false, there is nothing to do: this member already has the entries up to the
// position, and raft tells the leader so.
//
// Errors: ErrInstalling while another snapshot is being installed or an Advance is due;
// ErrMembers if the given members don't include this member; errFailed.
func (n *Node) Install(at entry.Position, members Members, history History) (adopted bool, err error) {
	switch {
	case n.err != nil:
		return false, n.err
	case n.writer.isInstalling() || len(n.readies) > 0:
		return false, ErrInstalling
	case !members.Has(n.id):
		return false, fmt.Errorf("%w: %x is not among %+v", ErrMembers, n.id, members)
	}
	// An empty history becomes one with only this position. The Node fails if the history contradicts an entry that
	// this member has committed.
	history = history.orOnly(at)
	if err := checkSnapshot(&n.view, at, history); err != nil {
		return false, n.fail(err)
	}
	defer n.recoverRaft(&err)
	// raft's answer to the snapshot must not be dropped as a duplicate.
	n.outbox.acks.forget()
	n.snapshot(at, members)
	if !n.raft.HasReady() {
		return false, nil
	}
	// If raft adopted the snapshot, the raft.Ready contains the snapshot and no entries to apply. A
	// raft.Ready without a snapshot is kept until the next call of Advance.
	ready := n.raft.Ready()
	if raft.IsEmptySnap(ready.Snapshot) {
		n.readies = append(n.readies, ready)
		return false, nil
	}
	if err := n.handle(ready, nil); err != nil {
		return false, n.fail(err)
	}
	n.history = history
	return true, nil
}

// snapshot passes raft a MsgSnap with a snapshot's metadata, as if the current leader had sent it. If
// no leader is known, the sender is raft.None, and the response has no recipient.
func (n *Node) snapshot(at entry.Position, members Members) {
	status := n.raft.BasicStatus()
	term, from := status.HardState.GetTerm(), status.Lead
	// A member's term must not be below its log's last term. The leader of that later term is not known here.
	if at.Term > term {
		term, from = at.Term, raft.None
	}
	n.dirty = true
	_ = n.raft.Step(&raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), To: &n.config.ID, From: &from, Term: &term,
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: &at.Index, Term: &at.Term, ConfState: members.state(),
		}},
	})
}

// adopt resets the Node to a snapshot that raft has adopted. The owner writes the checkpoint, and
// later writes are queued until the checkpoint is durable.
func (n *Node) adopt(s *raftpb.Snapshot) {
	m := s.GetMetadata()
	at := entry.Position{Term: m.GetTerm(), Index: m.GetIndex()}
	n.storage.replace(at, membersOf(m.GetConfState()))
	n.changes.count++
	n.applied = at
	// The snapshot may cover landmarks that this member has never seen, so its position counts as one.
	n.landmarks.assumeAtEnd()
	n.writer.beginInstall()
}

// Installed completes an Install. err is nil if the checkpoint has durably replaced the log.
func (n *Node) Installed(err error) {
	if n.err != nil || !n.writer.isInstalling() {
		return
	}
	if err != nil {
		_ = n.fail(fmt.Errorf("install a checkpoint: %w", err))
		return
	}
	n.writer.endInstall()
	// An empty Completion completes no further write. It only releases the responses that waited for the
	// checkpoint.
	n.Completed(Completion{})
}
