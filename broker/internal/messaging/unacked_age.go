package messaging

import (
	"math/bits"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/overdue"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file has the methods of the type unacked that only the consumer timeout needs. That type keeps a channel's
// deliveries in chunks of 64 (unackedChunk) consecutive tags. A tag's word is tag/64, and its bit is tag%64.

// each calls fn for each unacked delivery, in the order of the tags. The delivery is c.entries[bit], and its tag is
// word*unackedChunk+bit. fn may remove that delivery. REQUIRES: mu held.
func (u *unacked) each(fn func(c *chunk, word, bit uint64)) {
	base := u.mu.base
	for i, c := range slices.Clone(u.mu.chunks) { // A removal changes the list and its base, so use copies of both.
		if c == nil {
			continue
		}
		for live := c.live; live != 0; live &= live - 1 {
			fn(c, base+uint64(i), uint64(bits.TrailingZeros64(live)))
		}
	}
}

// age stores the age of each channelQueue's oldest delivery in the given map. unacked.add records only one time for a
// whole chunk, which is too coarse for a timeout. So a delivery's age counts from the first call of age that saw it.
// The times in chunk.seen are relative to the origin, which must be in the past, and the same in all calls.
func (u *unacked) age(origin time.Time, ages map[*channelQueue]time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := time.Since(origin)
	u.each(func(c *chunk, _, bit uint64) {
		if c.seen == nil {
			c.seen = new([unackedChunk]overdue.Stamp)
		}
		from := c.entries[bit].channelQueue
		ages[from] = max(ages[from], c.seen[bit].Age(now))
	})
}

// expire removes all deliveries of a consumer or Get that has timed out, and returns their messages.
func (u *unacked) expire(of subscription) map[*channelQueue][]entry.Range {
	u.mu.Lock()
	defer u.mu.Unlock()
	taken := make(map[*channelQueue][]entry.Range)
	u.each(func(c *chunk, word, bit uint64) {
		if e := c.entries[bit]; e.channelQueue.subscription == of {
			taken[e.channelQueue] = entry.AppendID(taken[e.channelQueue], e.message)
			u.mu.expired = max(u.mu.expired, word*unackedChunk+bit)
			u.clear(c, word, bit)
		}
	})
	return taken
}

// mayHaveExpired reports whether expire may have removed the delivery with the given tag. A client
// that settles such a tag is late, but makes no error.
func (u *unacked) mayHaveExpired(tag uint64) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return tag > 0 && tag <= u.mu.expired
}
