package replicate

import (
	"sort"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// RetainFrom returns the index up to which the log may be truncated without making a mirror
// need a snapshot. The index is only advice: a checkpoint beyond it is safe, but a lagging mirror then
// needs a snapshot. RetainFrom costs O(members). The result depends on this member's role:
//
//   - A leader returns the slowest member's match index. But it retains at most RetainReachable bytes
//     for a reachable member, and at most RetainUnreachable bytes for any other member. While a
//     snapshot is being sent, the leader retains the entries after that snapshot, unless the member is slow
//     (Config.IsSlow). A member at another site always counts as unreachable.
//   - A follower retains the last RetainFollower bytes of the log, because it may lead next and does
//     not know the other members' positions.
func (n *Node) RetainFrom() uint64 {
	if !n.leads() {
		return min(n.applied.Index, n.storage.sizes.back(n.config.RetainFollower))
	}
	keep := n.applied.Index
	n.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == n.id || p.Match >= keep {
			return
		}
		if at, sending := n.transfers.sending[id]; sending && !n.Distant().Has(id) && !n.config.IsSlow(id) {
			keep = min(keep, max(p.Match, at))
			return
		}
		bound := n.config.RetainUnreachable
		if n.contacts.isReachable(id) && !n.Distant().Has(id) {
			bound = n.config.RetainReachable
		}
		keep = min(keep, max(p.Match, n.storage.sizes.back(bound)))
	})
	return keep
}

// sizeStep is the distance in bytes between two samples of a log's size.
const sizeStep = 64 << 10

// sizes is an estimator of how many bytes of a log come after a given index. Its precision is
// sizeStep or one entry, whichever is larger. Entries written before the Node started count as 0 bytes.
type sizes struct {
	samples []sizeSample // sorted by index, and so also by total
	total   uint64
}

// sizeSample holds the log's size in bytes, up to and including the entry at an index.
type sizeSample struct{ index, total uint64 }

// append adds the entry at index, replacing any entries from that index on.
func (s *sizes) append(index uint64, size int) {
	// Drop the samples of replaced entries. The exact size before index is unknown, so the total becomes the size
	// at the oldest dropped sample. That is slightly too high, which an estimate can bear.
	for n := len(s.samples); n > 0 && s.samples[n-1].index >= index; n-- {
		s.total = min(s.total, s.samples[n-1].total)
		s.samples = s.samples[:n-1]
	}
	s.total += uint64(size) + entryOverhead
	if n := len(s.samples); n == 0 || s.total-s.samples[n-1].total >= sizeStep {
		s.samples = append(s.samples, sizeSample{index, s.total})
	}
}

// back returns the lowest sampled index that is followed by at most the given number of bytes. It
// returns 0 if the whole log has at most that many bytes.
func (s *sizes) back(size uint64) uint64 {
	if s.total <= size || len(s.samples) == 0 {
		return 0
	}
	i := sort.Search(len(s.samples), func(i int) bool { return s.total-s.samples[i].total <= size })
	if i == len(s.samples) { // More bytes follow even the newest sample, so that sample is the best estimate.
		return s.samples[i-1].index
	}
	return s.samples[i].index
}

// raise discards samples below a floor.
func (s *sizes) raise(floor uint64) {
	i := sort.Search(len(s.samples), func(i int) bool { return s.samples[i].index >= floor })
	if i > len(s.samples)/2 { // Copy rarely, so that the amortized cost is O(1) per sample.
		s.samples = append([]sizeSample(nil), s.samples[i:]...)
	}
}
