package queue

import (
	"container/heap"
	"encoding/binary"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file frees expired deduplication keys. A queue lists its latest keys in windows: one for its own
// deduplication, and one for each deduplicating exchange that routes to it. Usually publishes free the keys: each new
// key makes its window drop up to two expired keys. That frees nothing while no publishes come, for example during a
// memory alarm. So the leader proposes Sweep ops, from format level 4 on.
//
// A replica can't free expired keys by itself. Expired keys count towards MaxKeys, the limit at which a queue
// forgets unexpired keys too. If replicas freed keys at different times, they would forget different keys at that
// limit, and then disagree on which publishes are duplicates.

const (
	// maxSweepKeys bounds the keys that the sweeps of one entry drop, which takes about a millisecond.
	maxSweepKeys = 4096
	// sweepDelay is the least time from a key's expiry to its sweep. If a publish drops the key meanwhile, no op is
	// needed.
	sweepDelay = int64(time.Second)
)

// appendSweep appends an op that drops up to limit expired keys from a queue's windows. In each window it begins
// with the oldest key, and stops at the first unexpired one. If the TTL is not 0, the keys in the queue's own window
// expire at most that long after the op.
func appendSweep(dst []byte, q entry.QueueID, limit int, ttl time.Duration) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(appendOp(dst, Sweep, q), uint64(limit)), milliseconds(ttl))
}

// AppendShortenKeys is called after AppendConfigure, with the queue's old and new deduplication. If the new one
// adds or lowers the TTL of keys, it appends an op that applies this TTL to the known keys. The op requires format
// level 4.
func AppendShortenKeys(dst []byte, q entry.QueueID, before, next Deduplication) []byte {
	if next.TTL == 0 || (before.TTL != 0 && before.TTL <= next.TTL) {
		return dst
	}
	return appendSweep(dst, q, 0, next.TTL)
}

// sweep applies the op Sweep: see appendSweep. With a TTL other than 0, it takes O(keys) time.
func (k *knownKeys) sweep(limit int, ttl time.Duration, now int64) {
	// The queue's own window has the name "". The other windows belong to exchanges.
	own, latestExpiry := k.window(""), deadline(now, ttl)
	if own != nil && ttl > 0 {
		for number, key, ok := own.keys.next(0); ok; number, key, ok = own.keys.next(number + 1) {
			own.keys.put(number, windowKey{key.hash, min(key.until, latestExpiry)})
		}
	}
	for i := len(k.windows) - 1; i >= 0; i-- { // Go backwards, because dropOldest removes an emptied window.
		for w := k.windows[i]; limit > 0 && w.oldestExpiry() <= now; limit-- {
			k.dropOldest(w)
		}
	}
}

// oldestExpiry returns when the window's oldest key expires, or the time "never". O(1).
func (w *keyWindow) oldestExpiry() int64 {
	if _, oldest, ok := w.keys.next(0); ok {
		return oldest.until
	}
	return never
}

// SweepIf sets the function that says whether the dispatcher may plan sweeps. That function must return true only
// from format level 4 on. Without this call, there are no sweeps.
func (d *Dispatcher) SweepIf(allowed func() bool) { d.timers.maySweep = allowed }

// nextSweep returns the time of the next sweep, or the time "never".
func (dp *duePlanner) nextSweep() int64 {
	if dp.sweeps.Len() == 0 || dp.maySweep == nil || !dp.maySweep() {
		return never
	}
	return dp.sweeps.first()
}

// scheduleSweep sets a queue's timer for the sweep of its windows.
func (dp *duePlanner) scheduleSweep(id entry.QueueID) {
	at := int64(never)
	if q := dp.queues.find(id); q != nil && q.keys != nil {
		for _, w := range q.keys.windows {
			at = min(at, w.oldestExpiry())
		}
	}
	// Wait for one sweepDelay after the expiry, and then until the next multiple of sweepDelay, so that the sweeps of
	// many queues share an entry. "never" is the highest int64, so the condition keeps the sum from overflowing.
	if at < never-2*sweepDelay {
		at = (at/sweepDelay + 2) * sweepDelay
	}
	dp.sweeps.set(id, at)
}

// keysApplied updates the timers after an entry. fx.Touched includes every queue whose windows have changed.
func (dp *duePlanner) keysApplied(fx *Effects) {
	if !dp.keys.inUse() {
		return
	}
	for _, queues := range [...][]entry.QueueID{fx.Touched, fx.Deleted} {
		for _, id := range queues {
			dp.scheduleSweep(id)
		}
	}
}

// appendSweeps appends the ops for the sweeps that are due. The queues share maxSweepKeys equally.
func (dp *duePlanner) appendSweeps(dst []byte, now int64) []byte {
	var due []entry.QueueID
	// nextSweep returns "never" if there is no sweep. The bound never-1 keeps that result from counting as due, even
	// if "now" has the highest possible value.
	for len(due) < maxDueQueues && dp.nextSweep() <= min(now, never-1) {
		due = append(due, heap.Pop(&dp.sweeps).(dueTimer).queue) // Applying the op sets the timer again.
	}
	for _, q := range due {
		dst = appendSweep(dst, q, maxSweepKeys/len(due), 0)
	}
	return dst
}
