package replicate

import "sync/atomic"

// Budget bounds the memory of several groups' Rings (caches of recent entries), in total and per
// ring. It is safe for concurrent use.
type Budget struct {
	limit, each int64 // the limits in bytes for all rings together, and for one ring
	// idleBytes is how many bytes the ring of a quiet group keeps, so that a briefly absent mirror is
	// served from memory.
	idleBytes int64
	held      atomic.Int64 // bytes held by all rings
	rings     atomic.Int64 // number of rings that hold more than idleBytes
}

// These constants are divisors of the per-ring limit. That limit divided by idleShare gives
// Budget.idleBytes (80 KiB for a limit of 20 MiB). A group is busy if it appends more than
// 1/busyShare of the limit between two calls of ForgetRecent.
const (
	idleShare = 256
	busyShare = 16
)

// NewBudget returns a budget with the given total limit and per-ring limit, both in bytes.
func NewBudget(limit, each int64) *Budget {
	return &Budget{limit: limit, each: each, idleBytes: each / idleShare}
}

// Use returns the bytes that all rings hold, and their limit.
func (b *Budget) Use() (held, limit int64) { return b.held.Load(), b.limit }

// share returns the byte limit for a ring that now holds the given number of bytes. The ring may use
// the space that the other rings leave free, and always at least an equal share of the budget. The
// other rings shrink on their next append or when their groups become quiet. Until then the total
// may exceed the limit, but stays below twice the limit.
func (b *Budget) share(own int64) int64 {
	leftByOthers := b.limit - (b.held.Load() - own)
	// The equal share is at most half of the budget, because b.rings may not count the calling ring yet.
	equalShare := b.limit / max(b.rings.Load(), 2)
	return min(b.each, max(leftByOthers, equalShare))
}

// ForgetRecent evicts the applied entries that were already in the Ring at the previous call,
// except for a small remainder. It evicts nothing if the group has been busy since that call,
// because each lagging consumer would then read the evicted entries from disk. If the result is
// true, call ForgetRecent again in a few seconds. If it is false, wait until Config.OnRecent is called.
func (n *Node) ForgetRecent() (more bool) { return n.storage.ring.forget(n.applied.Index) }

// ForgetUnneeded evicts the oldest entries from the Ring, up to the first one that somebody may still read. That is an
// entry that is not applied, that a reachable mirror lacks, or that is live: the state machine still needs its payload.
// The last feedNear bytes stay in any case, because this member may have to send them as the next leader.
//
// It takes O(1) time for each evicted entry, so the owner can call it after each Advance.
func (n *Node) ForgetUnneeded(isLive func(index uint64) bool) {
	var everywhere uint64 // looked up once an entry could go
	n.storage.ring.dropWhile(feedNear, func(index uint64) bool {
		if index > n.applied.Index || isLive(index) {
			return false
		}
		if everywhere == 0 {
			everywhere = n.contacts.lowestMatch()
		}
		return index <= everywhere
	})
}
