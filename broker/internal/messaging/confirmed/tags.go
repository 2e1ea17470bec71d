// Package confirmed turns the results of a channel's publishes into as few confirms as possible. It
// does no I/O.
package confirmed

import "math/bits"

// Encoder encodes confirms.
type Encoder interface {
	// AppendAck confirms the publish with the given tag. If multiple is set, it also confirms all earlier
	// publishes that have no answer yet.
	AppendAck(dst []byte, tag uint64, multiple bool) []byte
	// AppendNack says that a publish may not have been stored.
	AppendNack(dst []byte, tag uint64) []byte
}

// Tags tracks which of a channel's publishes are confirmed. The tags count from 1. One ack with the
// flag "multiple" covers all publishes below the lowest unconfirmed one.
//
// Publishes to queues of several groups are confirmed out of order. The struct therefore keeps one
// bit for each publish above the lowest unconfirmed one. The zero value is ready for use.
type Tags struct {
	// All confirms up to and including the tag Tags.low have been sent.
	low uint64
	// words has a bit for each tag above Tags.low. A bit is set once the tag's confirm was sent. The tag t has bit t%64
	// of words[t/64-base]. With base 2, for example, words[0] covers the tags 128 to 191. The slice is empty while
	// publishes are confirmed in order.
	words []uint64
	base  uint64
	// unsent holds the tags passed to Add since the last Append.
	unsent []tagRange
}

// tagRange is a run of publishes with consecutive tags and the same result.
type tagRange struct {
	first, last uint64
	nack        bool
}

// Add notes that the publishes with tags in [first, last] are confirmed, or nacked.
func (c *Tags) Add(first, last uint64, nack bool) {
	if n := len(c.unsent); n > 0 && c.unsent[n-1].last+1 == first && c.unsent[n-1].nack == nack {
		c.unsent[n-1].last = last
		return
	}
	c.unsent = append(c.unsent, tagRange{first, last, nack})
}

// Append appends the acks and nacks for the tags that were added since the last call, in three passes:
//
//  1. Each nacked publish gets a nack. Nacks come first, so that an ack with the flag "multiple" cannot cover them.
//     All added tags then count as answered, and c.low rises to the last tag before the first unanswered one.
//  2. One ack covers the added tags up to c.low. It has the flag "multiple" if there are several.
//  3. Each added tag above c.low gets an ack of its own. The flag "multiple" would confirm the unanswered tag too.
//
// For example, c.low is 2. The tags 3, 4, 7 and 8 were added as confirmed, and 5 as nacked, while 6 has no result yet.
// Append writes nack 5, ack 4 with "multiple", ack 7 and ack 8, and c.low becomes 5. Once 6 is confirmed, the next call
// writes only ack 6, and c.low becomes 8.
func (c *Tags) Append(dst []byte, to Encoder) []byte {
	for _, r := range c.unsent {
		for tag := r.first; r.nack && tag <= r.last; tag++ {
			dst = to.AppendNack(dst, tag)
		}
		c.setBits(r.first, r.last)
	}
	c.advance()
	// Pass 2. count is the number of tags that the ack confirms, and top is the highest of them.
	var top, count uint64
	for _, r := range c.unsent {
		if !r.nack && r.first <= c.low {
			last := min(r.last, c.low)
			count += last - r.first + 1
			top = max(top, last)
		}
	}
	if count > 0 {
		dst = to.AppendAck(dst, top, count > 1)
	}
	// Pass 3.
	for _, r := range c.unsent {
		for tag := max(r.first, c.low+1); !r.nack && tag <= r.last; tag++ {
			dst = to.AppendAck(dst, tag, false)
		}
	}
	if cap(c.unsent) > 64 { // Don't keep a large slice after a burst.
		c.unsent = nil
	}
	c.unsent = c.unsent[:0]
	return dst
}

// setBits sets the bits of the tags in [first, last]. If those tags directly follow c.low, it just
// advances c.low.
func (c *Tags) setBits(first, last uint64) {
	if len(c.words) == 0 {
		if first == c.low+1 {
			c.low = last
			return
		}
		c.base = (c.low + 1) / 64
	}
	for need := last/64 - c.base; uint64(len(c.words)) <= need; {
		c.words = append(c.words, 0)
	}
	for tag := first; tag <= last; {
		word, bit := tag/64-c.base, tag%64
		n := min(64-bit, last-tag+1)
		c.words[word] |= (^uint64(0) >> (64 - n)) << bit // Set n bits, from this bit upward.
		tag += n
	}
}

// advance raises c.low until the next tag's bit is not set, and frees the words below that tag. Each round of the loop
// either drops a word that c.low has passed, or skips the set bits in words[0]. Only if those reach the word's end can
// more set bits follow in the next word.
func (c *Tags) advance() {
	for len(c.words) > 0 {
		next := c.low + 1
		if next/64 > c.base {
			c.words, c.base = c.words[1:], c.base+1
			continue
		}
		bit := next % 64
		run := uint64(bits.TrailingZeros64(^(c.words[0] >> bit))) // the consecutive set bits, from the bit of "next" on
		run = min(run, 64-bit)
		c.low += run
		if bit+run < 64 {
			break
		}
	}
	// If no bit above c.low is set, the publishes are confirmed in order again, and need no words.
	if (len(c.words) == 1 && c.words[0]>>((c.low+1)%64) == 0 && (c.low+1)/64 == c.base) || len(c.words) == 0 {
		c.words = nil
	}
}
