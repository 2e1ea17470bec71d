package replicate

import (
	"math"

	"go.etcd.io/raft/v3/raftpb"
)

// A landmark is an entry that changes the members, or one that Config.IsLandmark selects. A majority has stored every
// committed entry. So a member that has applied the last landmark of each voter in a majority lacks no committed
// landmark, and it needs no leader to learn that. Its own list of voters is good enough for the count: the first change
// that it lacks was committed by a majority of that list, or of the list one step before.

// LastLandmark returns an index above which this member has stored no landmark. It rises before the member acknowledges
// such an entry. Safe from any goroutine.
func (n *Node) LastLandmark() uint64 { return n.landmark.Load() }

// noteStored must see each entry before the log does. The entry may replace a landmark that was never committed.
func (n *Node) noteStored(e *raftpb.Entry) {
	if n.config.IsLandmark == nil {
		return
	}
	if e.GetIndex() <= n.landmark.Load() || e.GetType() != raftpb.EntryNormal || n.config.IsLandmark(e.GetData()) {
		n.assumeLandmark()
	}
}

// assumeLandmark takes the log's last entry for a landmark. A member that has discarded entries can rule out none.
func (n *Node) assumeLandmark() {
	if n.LacksPromised() {
		n.landmark.Store(math.MaxUint64)
	} else {
		n.landmark.Store(n.storage.terms.last)
	}
}
