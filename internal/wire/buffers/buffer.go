package buffers

import "sync"

// bufferSizes are the sizes of the readers' buffers. A buffer's tier is its index in this array. The
// largest buffer holds a frame of the default frame_max (131072) plus the eight extra octets that the
// reader tolerates. That size is rounded up to 17 allocator pages.
var bufferSizes = [...]int{4 << 10, 32 << 10, LargestBuffer}

const largestTier = len(bufferSizes) - 1

var bufferPools [len(bufferSizes)]sync.Pool

// buffer is a pooled piece of memory. A buffer too large for any pool has tier largestTier+1.
type buffer struct {
	bytes []byte
	tier  int
}

// takeBuffer returns a buffer of the given tier.
func takeBuffer(tier int) *buffer {
	if b, ok := bufferPools[tier].Get().(*buffer); ok {
		return b
	}
	return &buffer{make([]byte, bufferSizes[tier]), tier}
}

// larger returns a buffer of the next tier, or of twice b's size if there is no next tier. Only
// connections with a frame_max above the default outgrow the largest tier.
func (b *buffer) larger() *buffer {
	if b.tier < largestTier {
		return takeBuffer(b.tier + 1)
	}
	return &buffer{make([]byte, 2*len(b.bytes)), largestTier + 1}
}

// give returns b to its pool. The caller must keep no slice of b's memory.
func (b *buffer) give() {
	if b.tier <= largestTier {
		bufferPools[b.tier].Put(b)
	}
}
