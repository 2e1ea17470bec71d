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

// lazyMirrors chooses the mirrors whose entries may be delayed.
type lazyMirrors struct {
	view     *view
	contacts *contacts
	enabled  bool                 // Config.LazyAppends
	isSlow   func(id uint64) bool // Config.IsSlow

	ids            []uint64
	exemptedAt     map[uint64]uint64 // for each mirror, the tick of the last SendCommits for it
	suspendedUntil uint64            // no mirror is lazy before this tick
	lastTickCommit uint64            // the commit index at the last tick
}

// choose selects the mirrors that are not needed for a commit. Their number is:
//
//	lazy mirrors = up-to-date voters (including this member) − majority of the replicas
//
// A voter is up to date if it responds, is neither slow nor being probed, and has all entries that were
// committed at the last tick. The up-to-date mirrors with the highest ids become lazy. Every tick
// calls this function.
func (l *lazyMirrors) choose() {
	l.clear()
	commit := l.lastTickCommit
	l.lastTickCommit = l.view.hardState.Commit
	members := l.view.storage.members
	// No mirror is lazy after a transfer of the leadership has begun, or while the voters change (VotersOutgoing).
	if !l.enabled || l.view.role != Leader || l.view.transferred || l.view.ticks < l.suspendedUntil || len(members.VotersOutgoing) > 0 {
		return
	}
	upToDate := 1 // this member
	l.view.raft.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		isOtherVoter := id != l.view.id && kind == raft.ProgressTypePeer
		if !isOtherVoter {
			return
		}
		keepsUp := p.State == tracker.StateReplicate && l.contacts.isReachable(id) && p.Match >= commit && !l.isSlow(id)
		if !keepsUp {
			return
		}
		upToDate++
		// A mirror with a recent SendCommits counts as up to date, but can't be lazy: its consumers need the
		// entries.
		if sent, ok := l.exemptedAt[id]; !ok || l.view.ticks-sent > suspendTicks {
			l.ids = append(l.ids, id)
		}
	})
	slices.Sort(l.ids)
	majority := l.view.copies()/2 + 1
	surplus := max(0, upToDate-majority)
	if len(l.ids) > surplus {
		l.ids = l.ids[len(l.ids)-surplus:] // Keep the highest ids.
	}
}

// mayWait reports whether an append may be delayed. That is the case if the append is small and goes
// to a lazy mirror.
func (l *lazyMirrors) mayWait(m *raftpb.Message) bool {
	if !slices.Contains(l.ids, m.GetTo()) {
		return false
	}
	size := 0
	for _, e := range m.GetEntries() {
		size += len(e.GetData())
	}
	return size < lazyBytes
}

// exempt keeps the members that match the predicate from being lazy, for suspendTicks.
func (l *lazyMirrors) exempt(which func(id uint64) bool) {
	// WithProgress serves only to list the members.
	l.view.raft.WithProgress(func(id uint64, _ raft.ProgressType, _ tracker.Progress) {
		if id != l.view.id && which(id) {
			l.exemptedAt[id] = l.view.ticks
		}
	})
	l.ids = slices.DeleteFunc(l.ids, which)
}

// suspend keeps all mirrors from being lazy, for a number of ticks.
func (l *lazyMirrors) suspend(ticks uint64) {
	l.suspendedUntil = max(l.suspendedUntil, l.view.ticks+ticks)
	l.clear()
}

// clear keeps all mirrors from being lazy until the next tick.
func (l *lazyMirrors) clear() { l.ids = l.ids[:0] }

// AppendsDelayed reports whether entries that are not committed yet are delayed for lazy mirrors. Committed ones can
// wait for the next tick.
func (o *Outbox) AppendsDelayed() bool { return o.delayed.mostAfter(o.view.hardState.Commit) > 0 }

// SendDelayed sends the entries that are delayed for lazy mirrors. The owner calls it if AppendsDelayed has been true
// for some milliseconds, and nothing was committed in that time. If several entries wait for their commit, commits
// may need the lazy mirrors after all. In that case no mirror is lazy for the next suspendSlowTicks.
func (o *Outbox) SendDelayed() {
	if o.view.err != nil {
		return
	}
	if o.delayed.mostAfter(o.view.hardState.Commit) > 1 {
		o.lazy.suspend(suspendSlowTicks)
	}
	o.release(hasEntries)
}

// ExpectQuorum announces that a proposal with this quorum follows. If the quorum needs more
// replicas than a majority, delayed entries are sent and no mirror is lazy for a second.
func (o *Outbox) ExpectQuorum(q Quorum) {
	if o.view.err != nil || (q != QuorumAll && int(q) <= len(o.view.storage.members.Voters)/2+1) {
		return
	}
	o.lazy.suspend(suspendTicks)
	o.release(hasEntries)
}

func hasEntries(m *raftpb.Message) bool { return len(m.GetEntries()) > 0 }
