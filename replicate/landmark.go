package replicate

import (
	"math"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
)

// A member that lags behind may act on outdated state, without knowing it. Landmarks let it check that it has missed no
// important entry, without asking the leader. A landmark is an entry that Config.IsLandmark selects, or one that changes
// the group's members. The Node's owner performs the check:
//
//  1. It asks the voters for their LastLandmark.
//  2. It counts the voters whose answer is at most its own applied index.
//  3. If they are a majority, it has applied every landmark that was committed before it asked.
//
// The reason: a majority has stored each committed landmark, and any two majorities share a voter. If the member
// had missed a landmark, that voter would have answered with an index above the member's applied index.
//
// The check also works if the member's list of voters is outdated. The member has then missed a change of members,
// and the first such change is a landmark too. That landmark was committed by a majority of the outdated list, or
// of the list just before it. Either majority shares a voter with the majority of step 3. That voter reports the
// landmark, so the check fails, as it should.

// landmarks tracks the last landmark in a member's log.
type landmarks struct {
	terms      *terms
	promise    *promise
	isLandmark func(payload []byte) bool // Config.IsLandmark
	last       atomic.Uint64             // at least the index of the log's last landmark
}

// LastLandmark returns the index of the last landmark in this member's log, or a higher index if the member is unsure.
// The result covers a landmark before this member acknowledges it to the leader. Safe from any goroutine.
func (n *Node) LastLandmark() uint64 { return n.landmarks.last.Load() }

// noteStored updates LastLandmark for an entry that has just become the log's last one. It must run before the entry is
// written, because the acknowledgement follows the write.
//
// A new leader's entry may also overwrite the log at or below the last landmark. That landmark is then gone, and the index
// of the one before it is unknown. So the new entry counts as a landmark.
func (l *landmarks) noteStored(e *raftpb.Entry) {
	if l.isLandmark == nil {
		return
	}
	if e.GetIndex() <= l.last.Load() || e.GetType() != raftpb.EntryNormal || l.isLandmark(e.GetData()) {
		l.assumeAtEnd()
	}
}

// assumeAtEnd treats the log's last entry as a landmark. That is always safe, because an index that is too high can
// only fail a check.
//
// A member that has discarded its log may have acknowledged landmarks that it no longer has. Until it has caught up,
// it reports the highest possible index.
func (l *landmarks) assumeAtEnd() {
	if l.promise.isLacking() {
		l.last.Store(math.MaxUint64)
	} else {
		l.last.Store(l.terms.last)
	}
}
