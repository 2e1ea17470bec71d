package replicate

import (
	"slices"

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

// sharedSyncs tells some mirrors of their leader's fsyncs.
type sharedSyncs struct {
	view    *view
	changes *MemberChanges
	mirrors []sharedSync
}

// sharedSync is a mirror that learns of the leader's fsyncs.
type sharedSync struct {
	id    uint64
	until uint64 // the last tick at which the leader reports its fsyncs to this mirror
	told  uint64 // the last synced index that the leader has reported to this mirror
}

// ShareSyncs lets a mirror commit entries before the leader does, for the next second. That costs one more message for
// each fsync. It has no effect unless the group has three voters, and the mirror is one of them.
func (o *Outbox) ShareSyncs(id uint64) {
	if o.syncs.extend(id) {
		// The leader may delay its appends to a mirror (see lazy_append.go). Stop that for the same second.
		o.SendCommits(func(other uint64) bool { return other == id })
	}
}

// extend shares the fsyncs of the next second with a mirror. It returns false for further calls within the same tick.
func (s *sharedSyncs) extend(id uint64) (extended bool) {
	at := slices.IndexFunc(s.mirrors, func(mirror sharedSync) bool { return mirror.id == id })
	if at < 0 {
		at = len(s.mirrors)
		s.mirrors = append(s.mirrors, sharedSync{id: id})
	}
	until := s.view.ticks + ticksPerSecond
	extended = s.mirrors[at].until != until
	s.mirrors[at].until = until
	return extended
}

// report tells the mirrors of a new fsync. REQUIRES: the outbox is empty.
func (s *sharedSyncs) report(transport Transport) {
	s.mirrors = slices.DeleteFunc(s.mirrors, func(mirror sharedSync) bool { return mirror.until < s.view.ticks })
	if len(s.mirrors) == 0 || s.view.role != Leader {
		return
	}
	// The leader's own Match is the last index that it has synced. Reporting it helps only if it is not committed
	// yet, and is safe only if the entry is of this term.
	synced, term := s.view.progressOf(s.view.id).Match, s.view.hardState.Term
	if synced <= s.view.hardState.Commit || s.view.storage.terms.at(synced) != term {
		return
	}
	for i := range s.mirrors {
		mirror := &s.mirrors[i]
		if mirror.told >= synced || !s.isMajorityWith(mirror.id) {
			continue
		}
		if p := s.view.progressOf(mirror.id); p.State != tracker.StateReplicate || p.Next <= synced {
			continue // raft has not sent the entry to this mirror, or still searches for the end of the mirror's log.
		}
		mirror.told = synced
		// Send this append in a call of its own. Otherwise Coalesce could combine it with the appends to other
		// members, and they would get a commit index that is valid only for this mirror.
		box := &messageBox{kind: raftpb.MsgApp, to: mirror.id, from: s.view.id, term: term, logTerm: term, index: synced, commit: synced}
		transport.Send([]*raftpb.Message{box.message()})
	}
}

// isMajorityWith reports whether this leader and a mirror are two of three voters, and no change of that is pending.
func (s *sharedSyncs) isMajorityWith(id uint64) bool {
	m := &s.view.storage.members
	if len(m.Voters) != 3 || len(m.VotersOutgoing) > 0 || !s.changes.Durable() {
		return false
	}
	return slices.Contains(m.Voters, id) && slices.Contains(m.Voters, s.view.id)
}
