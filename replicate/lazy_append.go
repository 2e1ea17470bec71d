package replicate

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Lazy appends. A commit needs only a majority of the replicas, so with three copies it need not wait
// for one of the mirrors. That mirror is called lazy. With Config.LazyAppends the leader delays small
// appends to lazy mirrors and merges several into one. When publishes come one at a time, this saves
// a third of all fsyncs and wake-ups. A confirmed entry is still on the disks of a majority, even
// while its append to a lazy mirror is delayed.
//
// A delayed append is sent when the first of these happens:
//  1. The next tick occurs. So a lazy mirror syncs about 20 times a second, and is at most 50 ms behind.
//  2. The node's owner calls SendDelayed, because the other mirrors are late with a commit.
//  3. The owner calls SendCommits for that mirror.
//  4. The delayed entries exceed lazyBytes.
//  5. The owner calls ExpectQuorum for a proposal that needs more replicas than a majority.

const (
	// lazyBytes bounds the payload that is delayed for one mirror.
	lazyBytes = 32 << 10
	// suspendTicks is how long lazy appends are off after ExpectQuorum. It is also how long a single mirror cannot be
	// lazy after the owner has called SendCommits for it. Such a call shows that the mirror's broker has consumers,
	// which wait for the entries.
	suspendTicks = ticksPerSecond
	// suspendSlowTicks is how long lazy appends are off if the other (non-lazy) mirrors have failed
	// to commit the delayed entries in time.
	suspendSlowTicks = 2
)

// chooseLazyMirrors selects the mirrors that are not needed for a commit. Their number is:
//
//	lazy mirrors = up-to-date voters (including this member) − majority of the replicas
//
// A voter is up to date if it responds, is neither slow nor being probed, and has all entries that were
// committed at the last tick. The up-to-date mirrors with the highest ids become lazy. Every tick
// calls this function.
func (n *Node) chooseLazyMirrors() {
	n.lazyMirrors = n.lazyMirrors[:0]
	commit := n.lastTickCommit
	n.lastTickCommit = n.hardState.Commit
	members := n.storage.members
	// No mirror is lazy after a transfer of the leadership has begun, or while the voters change (VotersOutgoing).
	if !n.config.LazyAppends || n.role != Leader || n.transferred || n.ticks < n.suspendedUntil || len(members.VotersOutgoing) > 0 {
		return
	}
	upToDate := 1 // this member
	n.raft.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		isOtherVoter := id != n.config.ID && kind == raft.ProgressTypePeer
		if !isOtherVoter {
			return
		}
		keepsUp := p.State == tracker.StateReplicate && n.isReachable(id) && p.Match >= commit && !n.config.IsSlow(id)
		if !keepsUp {
			return
		}
		upToDate++
		// A mirror with a recent SendCommits counts as up to date, but can't be lazy: its consumers need the
		// entries.
		if sent, ok := n.commitSentAt[id]; !ok || n.ticks-sent > suspendTicks {
			n.lazyMirrors = append(n.lazyMirrors, id)
		}
	})
	slices.Sort(n.lazyMirrors)
	majority := max(n.config.Copies, len(members.Voters))/2 + 1
	surplus := max(0, upToDate-majority)
	if len(n.lazyMirrors) > surplus {
		n.lazyMirrors = n.lazyMirrors[len(n.lazyMirrors)-surplus:] // Keep the highest ids.
	}
}

// isLazy reports whether an append may be delayed. That is the case if the append is small and goes
// to a lazy mirror.
func (n *Node) isLazy(m *raftpb.Message) bool {
	if !slices.Contains(n.lazyMirrors, m.GetTo()) {
		return false
	}
	size := 0
	for _, e := range m.GetEntries() {
		size += len(e.GetData())
	}
	return size < lazyBytes
}

// mergeAppends merges a delayed append with the next append to the same mirror. If the two are not
// contiguous, raft has restarted from the mirror's last acknowledged entry. In that case only the
// newer append is returned.
func mergeAppends(delayed, next *raftpb.Message) *raftpb.Message {
	if delayed == nil || len(delayed.GetEntries()) == 0 || next.GetIndex() != delayed.GetIndex()+uint64(len(delayed.GetEntries())) {
		return next
	}
	commit := max(delayed.GetCommit(), next.GetCommit())
	return &raftpb.Message{
		Type: next.Type, To: next.To, From: next.From, Term: next.Term, LogTerm: delayed.LogTerm, Index: delayed.Index,
		Entries: slices.Concat(delayed.GetEntries(), next.GetEntries()), Commit: &commit,
	}
}

// AppendsDelayed reports whether entries that are not committed yet are delayed for lazy mirrors. Committed ones can
// wait for the next tick.
func (n *Node) AppendsDelayed() bool { return n.delayedAppends.mostAfter(n.hardState.Commit) > 0 }

// mostAfter returns the largest number of entries after an index that one of the appends has.
func (a appendsByMirror) mostAfter(index uint64) (most uint64) {
	for _, m := range a {
		// m's index precedes its first entry.
		if last := m.GetIndex() + uint64(len(m.GetEntries())); last > index {
			most = max(most, last-max(m.GetIndex(), index))
		}
	}
	return most
}

// SendDelayed sends the entries that are delayed for lazy mirrors. The owner calls it if AppendsDelayed has been true
// for some milliseconds, and nothing was committed in that time. If several entries wait for their commit, commits
// may need the lazy mirrors after all. In that case no mirror is lazy for the next suspendSlowTicks.
func (n *Node) SendDelayed() {
	if n.err != nil {
		return
	}
	if n.delayedAppends.mostAfter(n.hardState.Commit) > 1 {
		n.suspendLazyAppends(suspendSlowTicks)
	}
	n.release(func(m *raftpb.Message) bool { return len(m.GetEntries()) > 0 })
}

// ExpectQuorum announces that a proposal with this quorum follows. If the quorum needs more
// replicas than a majority, delayed entries are sent and no mirror is lazy for a second.
func (n *Node) ExpectQuorum(q Quorum) {
	if n.err != nil || (q != QuorumAll && int(q) <= len(n.storage.members.Voters)/2+1) {
		return
	}
	n.suspendLazyAppends(suspendTicks)
	n.release(func(m *raftpb.Message) bool { return len(m.GetEntries()) > 0 })
}

func (n *Node) suspendLazyAppends(ticks uint64) {
	n.suspendedUntil = max(n.suspendedUntil, n.ticks+ticks)
	n.lazyMirrors = n.lazyMirrors[:0]
}
