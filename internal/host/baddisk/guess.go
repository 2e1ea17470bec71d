package baddisk

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// GuessBit flips the one bit of data, or of its stored CRC-32C, that makes the two agree. It returns false if they agree
// already, or if no bit does that. O(bits of data).
//
// The result is only a guess: n random bytes look like one flipped bit in n of 2^29 cases. Another checksum must confirm it.
func GuessBit(data, stored []byte, seed uint32) bool {
	computed := crc32.Update(seed, castagnoli, data)
	difference := binary.LittleEndian.Uint32(stored) ^ computed
	if bits.OnesCount32(difference) <= 1 {
		binary.LittleEndian.PutUint32(stored, computed)
		return difference != 0
	}
	// A CRC is linear: the difference depends only on how far from the end the bit is. The last bit gives the
	// polynomial, and each step towards the beginning shifts the difference once more through the register.
	effect := uint32(crc32.Castagnoli)
	for bit := int64(len(data))*8 - 1; bit >= 0; bit-- {
		if effect == difference {
			data[bit/8] ^= 1 << (bit % 8)
			return true
		}
		effect = effect>>1 ^ crc32.Castagnoli*(effect&1)
	}
	return false
}
