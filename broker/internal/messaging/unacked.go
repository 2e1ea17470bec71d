package messaging

import (
	"math/bits"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/overdue"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// unackedChunk is the number of delivery tags per chunk, one for each bit of chunk.live.
const unackedChunk = 64

// unackedDelivery is a delivery that the client has not settled.
type unackedDelivery struct {
	channelQueue *channelQueue
	message      entry.MessageID
}

// chunk holds the deliveries with 64 consecutive tags.
type chunk struct {
	live    uint64 // bit i is set if entries[i] is unacked
	since   int64  // when the first entry was delivered, in Unix nanoseconds
	entries [unackedChunk]unackedDelivery
	seen    *[unackedChunk]overdue.Stamp // when unacked.age first saw each entry; nil until then
}

// unacked maps a channel's delivery tags to its unacked deliveries. The connection's writer
// goroutine adds deliveries, and its reader goroutine removes them.
//
// Tags increase by one, so the map is a list of chunks indexed by tag/64. A chunk is freed as soon
// as all its deliveries are settled, even in the middle of the list. One delivery that is never
// acked therefore keeps one chunk in memory, plus an 8-byte slot in the list for every 64 later
// deliveries.
//
// The methods call tag/64 the tag's word, and tag%64 its bit.
type unacked struct {
	mu struct {
		sync.Mutex
		last    uint64 // the highest tag given out
		base    uint64 // chunks[0] is for tags base*64 to base*64+63
		chunks  []*chunk
		spare   *chunk // the last freed chunk, reused so that acking one by one allocates nothing
		count   int
		expired uint64 // the highest tag whose delivery the consumer timeout has removed (unacked_age.go)
	}
}

// add assigns the next tag to a delivery that was made at the given time, and keeps the delivery
// until it is settled.
func (u *unacked) add(from *channelQueue, message entry.MessageID, now int64) (tag uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.last++
	u.put(u.mu.last, unackedDelivery{from, message}, now)
	return u.mu.last
}

// skip assigns the next tag to a delivery that needs no ack, and does not keep the delivery.
func (u *unacked) skip() (tag uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.last++
	return u.mu.last
}

// lastTag returns the highest tag that was given out.
func (u *unacked) lastTag() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.mu.last
}

// restore puts a delivery back when the transaction that settled it is rolled back.
func (u *unacked) restore(tag uint64, e unackedDelivery) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.put(tag, e, time.Now().UnixNano())
}

// put stores an entry. REQUIRES: mu held.
func (u *unacked) put(tag uint64, e unackedDelivery, now int64) {
	word := tag / unackedChunk
	if len(u.mu.chunks) == 0 {
		u.mu.base = word
	}
	// Extend the list until it covers the word. Only restore brings a tag that lies before the list.
	for ; word < u.mu.base; u.mu.base-- {
		u.mu.chunks = append([]*chunk{nil}, u.mu.chunks...)
	}
	for uint64(len(u.mu.chunks)) <= word-u.mu.base {
		u.mu.chunks = append(u.mu.chunks, nil)
	}
	c := u.mu.chunks[word-u.mu.base]
	if c == nil {
		c, u.mu.spare = u.mu.spare, nil
		if c == nil {
			c = new(chunk)
		}
		u.mu.chunks[word-u.mu.base] = c
	}
	if c.live == 0 {
		c.since, c.seen = now, nil
	}
	c.live |= 1 << (tag % unackedChunk)
	c.entries[tag%unackedChunk] = e
	// Count the delivery for the detection of stuck consumers (pace), and for its consumer's prefetch (window). A
	// restored delivery counts as delivered again, because clear has counted it as settled.
	e.channelQueue.pace.delivered++
	e.channelQueue.window.count(1)
	u.mu.count++
}

// take removes one delivery and returns it, or false if there is none with
// that tag.
func (u *unacked) take(tag uint64) (unackedDelivery, bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	c := u.chunk(tag)
	if c == nil {
		return unackedDelivery{}, false
	}
	bit := tag % unackedChunk
	e := c.entries[bit]
	u.clear(c, tag/unackedChunk, bit)
	return e, true
}

// chunk returns the chunk that has an unacked delivery with the tag, or nil. REQUIRES: mu held.
func (u *unacked) chunk(tag uint64) *chunk {
	word := tag / unackedChunk
	if word < u.mu.base || word-u.mu.base >= uint64(len(u.mu.chunks)) {
		return nil
	}
	c := u.mu.chunks[word-u.mu.base]
	if c == nil || c.live&(1<<(tag%unackedChunk)) == 0 {
		return nil
	}
	return c
}

// clear removes an entry, and the chunks that became empty. REQUIRES: mu held.
func (u *unacked) clear(c *chunk, word, bit uint64) {
	c.live &^= 1 << bit
	from := c.entries[bit].channelQueue
	from.pace.settled++
	from.window.count(-1)
	c.entries[bit] = unackedDelivery{}
	u.mu.count--
	if c.live != 0 {
		return
	}
	u.mu.chunks[word-u.mu.base] = nil
	u.mu.spare = c
	// Drop the freed chunks at the front, so that chunks[0] is never nil.
	empty := 0
	for empty < len(u.mu.chunks) && u.mu.chunks[empty] == nil {
		empty++
	}
	if empty == len(u.mu.chunks) {
		u.mu.chunks = u.mu.chunks[:0]
		if cap(u.mu.chunks) > unackedChunk { // Reuse only a short list.
			u.mu.chunks = nil
		}
		return
	}
	u.mu.chunks, u.mu.base = u.mu.chunks[empty:], u.mu.base+uint64(empty)
}

// takeUpTo removes every delivery with a tag up to the given one, in order of the tags, and calls fn with each. If no
// delivery has the given tag, takeUpTo removes nothing and returns false. The channel then fails, as in RabbitMQ. There
// are two exceptions. Tag 0 stands for all deliveries, and is valid even if there are none. A tag up to mu.expired is
// valid too, because the consumer timeout may have removed its delivery without the client's knowledge.
func (u *unacked) takeUpTo(tag uint64, fn func(uint64, unackedDelivery)) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case tag == 0:
		tag = u.mu.last
	case u.chunk(tag) == nil && tag > u.mu.expired:
		return false
	}
	for len(u.mu.chunks) > 0 && u.mu.base*unackedChunk <= tag { // u.clear drops each emptied chunk from the front.
		c, word := u.mu.chunks[0], u.mu.base
		live := c.live
		// If the tag lies within this chunk, take only the bits up to the tag's own.
		if lastBit := tag - word*unackedChunk; lastBit < unackedChunk-1 {
			live &= 1<<(lastBit+1) - 1
		}
		for ; live != 0; live &= live - 1 {
			bit := uint64(bits.TrailingZeros64(live))
			e := c.entries[bit]
			u.clear(c, word, bit)
			fn(word*unackedChunk+bit, e)
		}
		if c.live != 0 {
			break
		}
	}
	return true
}

// drop forgets all deliveries. The groups requeue the messages when they learn that the
// channel is closed.
func (u *unacked) drop() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.chunks, u.mu.spare, u.mu.count = nil, nil, 0
}

// of returns the number of unacked deliveries from q, and the approximate time of the oldest one: the time of the
// first delivery in its chunk. The method scans all unacked deliveries.
func (u *unacked) of(q entry.QueueID) (n uint64, since int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, c := range u.mu.chunks {
		if c == nil {
			continue
		}
		for live := c.live; live != 0; live &= live - 1 {
			if c.entries[bits.TrailingZeros64(live)].channelQueue.queue.ID != q {
				continue
			}
			n++
			if since == 0 {
				since = c.since
			}
		}
	}
	return n, since
}

// len returns the number of unacked deliveries.
func (u *unacked) len() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.mu.count
}

// ofConsumers returns the number of unacked deliveries, without the answers to Get. It costs O(unacked).
func (u *unacked) ofConsumers() (n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.each(func(c *chunk, _, bit uint64) {
		if !c.entries[bit].channelQueue.get {
			n++
		}
	})
	return n
}

// peek is like take, but leaves the delivery.
func (u *unacked) peek(tag uint64) (unackedDelivery, bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if c := u.chunk(tag); c != nil {
		return c.entries[tag%unackedChunk], true
	}
	return unackedDelivery{}, false
}
