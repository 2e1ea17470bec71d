package replicate

import (
	"maps"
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
//  3. released holds the appends whose delay has ended (release, releaseAll). Node.send adds them to the outbox
//     after delayAppends has run, so they are not delayed again.

// delayAppends moves the appends that can be delayed from the outbox to delayedAppends. It first merges each outgoing
// append with the delayed append for the same mirror. The result then decides:
//
//	no entries                               delayed
//	less than lazyBytes, for a lazy mirror   delayed
//	any other entries                        sent
//
// A probe is an append with which raft searches for the end of a mirror's log. It is neither merged nor delayed,
// because raft sends nothing else to the probed mirror until that mirror responds. The mirror's delayed append is
// dropped, and raft sends its entries again after the probe.
func (n *Node) delayAppends() {
	// Members at another site have their own delay, so their messages leave the outbox first: see distant.go.
	n.holdForDistant()
	if !n.config.PiggybackCommits || n.role != Leader {
		return
	}
	out := n.outbox[:0]
	for _, m := range n.outbox {
		if m.GetType() == raftpb.MsgApp {
			delayed := n.delayedAppends[m.GetTo()]
			delete(n.delayedAppends, m.GetTo())
			if n.isReplicating(m.GetTo()) {
				m = mergeAppends(delayed, m)
				if len(m.GetEntries()) == 0 || n.isLazy(m) {
					n.delayedAppends[m.GetTo()] = m
					continue
				}
			}
		}
		out = append(out, m)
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
	for _, id := range slices.Sorted(maps.Keys(n.delayedAppends)) {
		if m := n.delayedAppends[id]; which(m) {
			n.released = append(n.released, m)
			delete(n.delayedAppends, id)
		}
	}
	if len(n.released) > 0 {
		n.send()
	}
}

// releaseAll adds all delayed appends to the next send.
func (n *Node) releaseAll() {
	for _, id := range slices.Sorted(maps.Keys(n.delayedAppends)) {
		n.released = append(n.released, n.delayedAppends[id])
	}
	clear(n.delayedAppends)
}
