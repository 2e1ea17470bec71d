package replicate

import (
	"sort"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// RetainFrom returns the index up to which the log may be truncated without making a mirror
// need a snapshot. It is advice: a checkpoint beyond it is safe, and costs a lagging
// mirror a snapshot. O(members).
//
//	leader    the slowest member's match index, at most RetainReachable bytes back for
//	          a reachable member and RetainUnreachable otherwise; never beyond a snapshot
//	          that is being sent
//	follower  RetainFollower bytes back: it may lead next, and does not know the others' positions
func (n *Node) RetainFrom() uint64 {
	if n.err != nil || n.role != Leader {
		return min(n.applied.Index, n.sizes.back(n.config.RetainFollower))
	}
	keep := n.applied.Index
	n.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == n.config.ID || p.Match >= keep {
			return
		}
		if at, sending := n.snapshots[id]; sending {
			keep = min(keep, max(p.Match, at))
			return
		}
		bound := n.config.RetainUnreachable
		if n.isReachable(id) {
			bound = n.config.RetainReachable
		}
		keep = min(keep, max(p.Match, n.sizes.back(bound)))
	})
	return keep
}

// sizeStep is how many bytes lie between two samples of sizes.
const sizeStep = 64 << 10

// sizes estimates how many bytes of a log follow an index, to the precision of sizeStep
// or one entry, whichever is larger. Entries written before the Node started count as 0 bytes.
type sizes struct {
	samples []sizeSample // both fields ascend
	total   uint64
}

// sizeSample is how many bytes the log had up to an index, that entry included.
type sizeSample struct{ index, total uint64 }

// append adds the entry at index, replacing any entries from that index on.
func (s *sizes) append(index uint64, size int) {
	for n := len(s.samples); n > 0 && s.samples[n-1].index >= index; n-- {
		s.total = min(s.total, s.samples[n-1].total)
		s.samples = s.samples[:n-1]
	}
	s.total += uint64(size) + entryOverhead
	if n := len(s.samples); n == 0 || s.total-s.samples[n-1].total >= sizeStep {
		s.samples = append(s.samples, sizeSample{index, s.total})
	}
}

// back returns the lowest sampled index that is followed by at most size bytes, 0 if the
// whole log is no larger.
func (s *sizes) back(size uint64) uint64 {
	if s.total <= size || len(s.samples) == 0 {
		return 0
	}
	i := sort.Search(len(s.samples), func(i int) bool { return s.total-s.samples[i].total <= size })
	if i == len(s.samples) {
		return s.samples[i-1].index
	}
	return s.samples[i].index
}

// raise discards samples below a floor.
func (s *sizes) raise(floor uint64) {
	i := sort.Search(len(s.samples), func(i int) bool { return s.samples[i].index >= floor })
	if i > len(s.samples)/2 { // copy rarely, for amortized O(1) per sample
		s.samples = append([]sizeSample(nil), s.samples[i:]...)
	}
}
