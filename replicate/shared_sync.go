package replicate

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Among three voters, the leader and any mirror are a majority. So an entry of the leader's term is committed once both
// have synced it. The leader can tell a mirror so right after its own fsync, and save that mirror a round trip. It sends
// an empty append with that entry as the commit index.
//
// The mirror accepts the append only if it holds the entry and is still in the leader's term. It applies nothing before
// its own fsync, and its vote waits for that fsync too. So every later leader has the entry, unless the mirror
// crashes first, and then nobody has acted on it.

// sharedSync is a mirror that learns of the leader's fsyncs.
type sharedSync struct {
	id    uint64
	until uint64 // the last tick
	told  uint64 // the last index that it has learned of
}

// ShareSyncs lets a mirror commit entries before the leader does, for the next second. That costs one more message for
// each fsync. It has no effect unless the group has three voters, and the mirror is one of them.
func (n *Node) ShareSyncs(id uint64) {
	at := slices.IndexFunc(n.sharing, func(s sharedSync) bool { return s.id == id })
	if at < 0 {
		at = len(n.sharing)
		n.sharing = append(n.sharing, sharedSync{id: id})
	}
	if until := n.ticks + suspendTicks; n.sharing[at].until != until {
		n.sharing[at].until = until
		n.SendCommits(func(other uint64) bool { return other == id }) // It must not be a lazy mirror.
	}
}

// shareSyncs tells the mirrors of a new fsync. REQUIRES: the outbox is empty.
func (n *Node) shareSyncs() {
	n.sharing = slices.DeleteFunc(n.sharing, func(s sharedSync) bool { return s.until < n.ticks })
	if len(n.sharing) == 0 || n.role != Leader {
		return
	}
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
			continue // The entry is not on its way.
		}
		s.told = synced
		// Send it alone. Coalesce would pass the commit index on to other members, for which it doesn't hold.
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
