package replicate

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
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
// A delayed append passes through these places:
//
//  1. The outbox holds raft's messages until its send, which first calls hold.
//  2. waiting holds at most one append for each mirror. If raft has another append for that mirror, hold merges the
//     two, and decides again.
//  3. released holds the appends whose delay has ended. The outbox takes them after hold has run, so they are not
//     delayed again.

// delayedAppends holds the appends that a leader delays.
type delayedAppends struct {
	view    *view
	lazy    *lazyMirrors
	enabled bool // Config.PiggybackCommits

	waiting  map[uint64]*raftpb.Message // by the mirror's id
	released []*raftpb.Message
	isDue    bool // a tick has ended all delays
}

// hold merges each append among the messages with the waiting append for the same mirror. The result waits if it has no
// entries, or is small and goes to a lazy mirror. hold returns the other messages, in the same slice.
func (d *delayedAppends) hold(messages []*raftpb.Message) []*raftpb.Message {
	if !d.enabled || d.view.role != Leader {
		return messages
	}
	out := messages[:0]
	for _, m := range messages {
		if m.GetType() != raftpb.MsgApp {
			out = append(out, m)
			continue
		}
		mirror := m.GetTo()
		delayed := d.waiting[mirror]
		delete(d.waiting, mirror)
		if !d.view.isReplicating(mirror) {
			// m is a probe, with which raft searches for the end of the mirror's log. It must not wait, because raft
			// sends nothing else until the mirror responds. raft sends the dropped append's entries again afterwards.
			out = append(out, m)
			continue
		}
		merged := mergeAppends(delayed, m)
		if len(merged.GetEntries()) == 0 || d.lazy.mayWait(merged) {
			d.waiting[mirror] = merged
		} else {
			out = append(out, merged)
		}
	}
	clear(messages[len(out):])
	return out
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

// release ends the delay of the appends that match the predicate, in the order of the mirrors' ids.
func (d *delayedAppends) release(which func(*raftpb.Message) bool) {
	before := len(d.released)
	for id, m := range d.waiting {
		if which(m) {
			d.released = append(d.released, m)
			delete(d.waiting, id)
		}
	}
	slices.SortFunc(d.released[before:], func(a, b *raftpb.Message) int { return cmp.Compare(a.GetTo(), b.GetTo()) })
}

// takeReleased moves the appends whose delay has ended to dst.
func (d *delayedAppends) takeReleased(dst []*raftpb.Message) []*raftpb.Message {
	if d.isDue {
		d.isDue = false
		d.release(func(*raftpb.Message) bool { return true })
	}
	dst = append(dst, d.released...)
	clear(d.released)
	d.released = d.released[:0]
	return dst
}

// mostAfter returns the largest number of entries after an index that one of the waiting appends has.
func (d *delayedAppends) mostAfter(index uint64) (most uint64) {
	for _, m := range d.waiting {
		// m's index precedes its first entry.
		if last := m.GetIndex() + uint64(len(m.GetEntries())); last > index {
			most = max(most, last-max(m.GetIndex(), index))
		}
	}
	return most
}

// discard drops all delayed appends.
func (d *delayedAppends) discard() {
	clear(d.waiting)
	d.released = d.released[:0]
}

// SendCommits sends the delayed appends of each member that matches the predicate. For one second
// afterwards, entries for these members are not delayed (see lazy_append.go). The Apply callback may call it.
//
// The owner calls it when a mirror's broker waits for a commit. For example, that broker must apply an entry before it
// can read the body of a delivery, or a stream's new messages, from its own replica.
func (o *Outbox) SendCommits(to func(id uint64) bool) {
	if o.view.err != nil {
		return
	}
	// First merge the outbox's appends with the delayed ones, so that the release below covers them too.
	o.holdBack()
	o.lazy.exempt(to)
	o.release(func(m *raftpb.Message) bool { return to(m.GetTo()) })
}
