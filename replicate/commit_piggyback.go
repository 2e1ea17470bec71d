package replicate

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Commit piggybacking. raft sends an empty append whenever the commit index advances. When
// publishes come one at a time, such appends are half of a leader's messages. But a mirror whose
// broker has no consumers does not need them at once. With Config.PiggybackCommits, such an append
// is delayed until the next call of SendCommits, the next tick, or the next append with entries.
// An append with entries also carries the commit index.
//
// Example: the leader sends entry 7 with the commit index 6. Once 7 is committed, raft's empty append with the commit
// index 7 is delayed. If entry 8 follows before the next tick, its append replaces the empty one.
//
// A commit needs only a majority, so the leader can do without some mirrors, which are called lazy. With
// Config.LazyAppends, their small appends with entries are delayed too: see lazy_append.go.
//
// A delayed append passes through these fields of the Node:
//
//  1. outbox holds raft's messages until Node.send, which first calls delayAppends.
//  2. delayedAppends holds at most one append for each mirror. If raft has another append for that mirror, the two
//     are merged in the outbox, and delayAppends decides again.
//  3. released holds the appends whose delay has ended. Node.send adds them to the outbox after delayAppends has
//     run, so they are not delayed again.

// appendsByMirror holds at most one append for each mirror's id.
type appendsByMirror map[uint64]*raftpb.Message

// take moves the appends that match the predicate to dst, in the order of the mirrors' ids.
func (a appendsByMirror) take(dst []*raftpb.Message, which func(*raftpb.Message) bool) []*raftpb.Message {
	before := len(dst)
	for id, m := range a {
		if which(m) {
			dst = append(dst, m)
			delete(a, id)
		}
	}
	slices.SortFunc(dst[before:], func(a, b *raftpb.Message) int { return cmp.Compare(a.GetTo(), b.GetTo()) })
	return dst
}

// delayAppends merges each append in the outbox with the delayed append for the same mirror. If the result has no
// entries, or is small and goes to a lazy mirror, it moves from the outbox to delayedAppends.
func (n *Node) delayAppends() {
	// Members at another site have their own delay, so their messages leave the outbox first: see distant.go.
	n.holdForDistant()
	if !n.config.PiggybackCommits || n.role != Leader {
		return
	}
	out := n.outbox[:0]
	for _, m := range n.outbox {
		if m.GetType() != raftpb.MsgApp {
			out = append(out, m)
			continue
		}
		mirror := m.GetTo()
		delayed := n.delayedAppends[mirror]
		delete(n.delayedAppends, mirror)
		if !n.isReplicating(mirror) {
			// m is a probe, with which raft searches for the end of the mirror's log. It must not wait, because raft
			// sends nothing else until the mirror responds. raft sends the dropped append's entries again afterwards.
			out = append(out, m)
			continue
		}
		merged := mergeAppends(delayed, m)
		if len(merged.GetEntries()) == 0 || n.isLazy(merged) {
			n.delayedAppends[mirror] = merged
		} else {
			out = append(out, merged)
		}
	}
	clear(n.outbox[len(out):])
	n.outbox = out
}

// isReplicating reports whether raft streams entries to a mirror, rather than probing its position.
func (n *Node) isReplicating(id uint64) bool { return n.progressOf(id).State == tracker.StateReplicate }

// SendCommits sends the delayed appends of each member that matches the predicate. For one second
// afterwards, entries for these members are not delayed (see lazy_append.go). Unlike other methods,
// SendCommits may be called from the Apply callback.
//
// The owner calls it when a mirror's broker waits for a commit. For example, that broker must apply an entry before it
// can read the body of a delivery, or a stream's new messages, from its own replica.
func (n *Node) SendCommits(to func(id uint64) bool) {
	if n.err != nil {
		return
	}
	// First merge the outbox's appends with the delayed ones, so that the release below covers them too.
	n.delayAppends()
	// Record the current tick for each matching member, so that chooseLazyMirrors skips it for one second. WithProgress
	// serves only to list the members.
	n.raft.WithProgress(func(id uint64, _ raft.ProgressType, _ tracker.Progress) {
		if id != n.config.ID && to(id) {
			n.commitSentAt[id] = n.ticks
		}
	})
	n.lazyMirrors = slices.DeleteFunc(n.lazyMirrors, to)
	n.release(func(m *raftpb.Message) bool { return to(m.GetTo()) })
}

// release sends the delayed appends that match the predicate.
func (n *Node) release(which func(*raftpb.Message) bool) {
	if len(n.delayedAppends) == 0 {
		return
	}
	n.released = n.delayedAppends.take(n.released, which)
	if len(n.released) > 0 {
		n.send()
	}
}
