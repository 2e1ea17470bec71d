package replicate

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// A mirror normally learns of a commit one round trip after its own fsync: it acknowledges the entry, and the leader
// answers with the commit index. A group of three voters can save that round trip. The leader and any mirror are a
// majority there, so an entry of the leader's term is committed once both have synced it.
//
//  1. Right after its own fsync, the leader sends the mirror an empty append whose commit index is its last synced entry.
//  2. The mirror accepts the append only if it holds the entry and is still in the leader's term.
//  3. The mirror applies the entry after its own fsync.
//
// The danger is that the mirror acts on an entry which a later leader lacks. That can't happen, because the mirror
// neither applies the entry nor votes before its fsync. After that fsync, a majority has the entry, and so has
// every later leader. If the mirror crashes before its fsync, nobody has acted on the entry.

// sharedSync is a mirror that learns of the leader's fsyncs.
type sharedSync struct {
	id    uint64
	until uint64 // the last tick at which the leader reports its fsyncs to this mirror
	told  uint64 // the last synced index that the leader has reported to this mirror
}

// ShareSyncs lets a mirror commit entries before the leader does, for the next second. That costs one more message for
// each fsync. It has no effect unless the group has three voters, and the mirror is one of them.
func (n *Node) ShareSyncs(id uint64) {
	at := slices.IndexFunc(n.sharing, func(s sharedSync) bool { return s.id == id })
	if at < 0 {
		at = len(n.sharing)
		n.sharing = append(n.sharing, sharedSync{id: id})
	}
	// Further calls within the same tick have nothing to do.
	if until := n.ticks + ticksPerSecond; n.sharing[at].until != until {
		n.sharing[at].until = until
		// The leader may delay its appends to a mirror (see lazy_append.go). Stop that for the same second.
		n.SendCommits(func(other uint64) bool { return other == id })
	}
}

// shareSyncs tells the mirrors of a new fsync. REQUIRES: the outbox is empty.
func (n *Node) shareSyncs() {
	n.sharing = slices.DeleteFunc(n.sharing, func(s sharedSync) bool { return s.until < n.ticks })
	if len(n.sharing) == 0 || n.role != Leader {
		return
	}
	// The leader's own Match is the last index that it has synced. Reporting it helps only if it is not committed
	// yet, and is safe only if the entry is of this term.
	synced, term := n.progressOf(n.config.ID).Match, n.hardState.Term
	if synced <= n.hardState.Commit || n.storage.terms.at(synced) != term {
		return
	}
	for i := range n.sharing {
		s := &n.sharing[i]
		if s.told >= synced || !n.isMajorityWith(s.id) {
			continue
		}
		if p := n.progressOf(s.id); p.State != tracker.StateReplicate || p.Next <= synced {
			continue // raft has not sent the entry to this mirror, or still searches for the end of the mirror's log.
		}
		s.told = synced
		// Send this append in a call of its own. Otherwise Coalesce could combine it with the appends to other
		// members, and they would get a commit index that is valid only for this mirror.
		box := &messageBox{kind: raftpb.MsgApp, to: s.id, from: n.config.ID, term: term, logTerm: term, index: synced, commit: synced}
		n.config.Transport.Send([]*raftpb.Message{box.message()})
	}
}

// isMajorityWith reports whether this leader and a mirror are two of three voters, and no change of that is pending.
func (n *Node) isMajorityWith(id uint64) bool {
	m := &n.storage.members
	if len(m.Voters) != 3 || len(m.VotersOutgoing) > 0 || !n.MembersDurable() {
		return false
	}
	return slices.Contains(m.Voters, id) && slices.Contains(m.Voters, n.config.ID)
}

// progressOf returns what this leader knows of a member's log, or zero.
func (n *Node) progressOf(id uint64) (progress tracker.Progress) {
	n.raft.WithProgress(func(other uint64, _ raft.ProgressType, p tracker.Progress) {
		if other == id {
			progress = p
		}
	})
	return progress
}
