// Package varint decodes the fields that the broker's binary formats are made of: unsigned varints
// as in encoding/binary, little-endian integers, flags, and bytes with a length prefix.
package varint

import (
	"encoding/binary"
	"fmt"
)

// Reader decodes fields from a byte slice, without copying or allocating. After the first failure
// the Reader is empty and returns zeros, so a decoder can read all its fields and check for a failure
// once at the end.
type Reader struct {
	b       []byte
	at      int    // Invariant: at <= len(b), and at == len(b) after a failure.
	failure string // describes the first failure
}

// NewReader returns a Reader of b. The slices that the Reader returns share memory with b.
func NewReader(b []byte) Reader { return Reader{b: b} }

// Len returns the number of unread bytes.
func (r *Reader) Len() int { return len(r.b) - r.at }

// Offset returns the number of bytes read.
func (r *Reader) Offset() int { return r.at }

// Rest returns the unread bytes, and leaves them unread.
func (r *Reader) Rest() []byte { return r.b[r.at:] }

// Fail ends decoding because a field is invalid. REQUIRES: the description is not empty.
func (r *Reader) Fail(what string) {
	if r.failure == "" {
		r.b, r.failure = r.b[:r.at], what
	}
}

// Failed reports whether decoding has failed.
func (r *Reader) Failed() bool { return r.failure != "" }

// Failure describes the first failure. It returns "" if there was none.
func (r *Reader) Failure() string { return r.failure }

// Err returns nil if decoding has not failed. Otherwise it returns an error that wraps the given
// error and describes the first failure.
func (r *Reader) Err(malformed error) error {
	if r.failure == "" {
		return nil
	}
	return fmt.Errorf("%w at byte %d: %s", malformed, r.at, r.failure)
}

// Done is like Err, but also fails if unread bytes remain.
func (r *Reader) Done(malformed error) error {
	if r.Len() > 0 {
		r.Fail("bytes left over")
	}
	return r.Err(malformed)
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if r.at >= len(r.b) {
		r.Fail("truncated")
		return 0
	}
	r.at++
	return r.b[r.at-1]
}

// Uint64 reads 8 bytes, little-endian.
func (r *Reader) Uint64() uint64 {
	if r.Len() < 8 {
		r.Fail("truncated")
		return 0
	}
	r.at += 8
	return binary.LittleEndian.Uint64(r.b[r.at-8:])
}

// Uvarint reads an unsigned varint.
func (r *Reader) Uvarint() uint64 {
	if r.at < len(r.b) && r.b[r.at] < 0x80 { // Most numbers take one byte.
		r.at++
		return uint64(r.b[r.at-1])
	}
	n, size := binary.Uvarint(r.b[r.at:])
	if size <= 0 {
		r.Fail("invalid varint")
		return 0
	}
	r.at += size
	return n
}

// AtMost reads an unsigned varint, and fails if the number is above the given limit.
func (r *Reader) AtMost(limit uint64) uint64 {
	n := r.Uvarint()
	if n > limit {
		r.Fail("number out of range")
		return 0
	}
	return n
}

// Count reads the length of a list whose items take at least itemSize bytes each. It fails if the
// unread bytes can't hold the list, so the result is safe as an allocation size or a loop bound.
func (r *Reader) Count(itemSize int) int {
	n := r.Uvarint()
	if left := uint64(r.Len()); n > left || n*uint64(itemSize) > left {
		r.Fail("truncated list")
		return 0
	}
	return int(n)
}

// Take reads n bytes. Appending to the result does not change the input.
func (r *Reader) Take(n uint64) []byte {
	if n > uint64(r.Len()) {
		r.Fail("truncated")
		return nil
	}
	r.at += int(n)
	return r.b[r.at-int(n) : r.at : r.at]
}

// Bytes reads a field that AppendBytes wrote.
func (r *Reader) Bytes() []byte { return r.Take(r.Uvarint()) }

// Text is like Bytes, but returns a copy as a string.
func (r *Reader) Text() string { return string(r.Bytes()) }

// Flags reads a byte that AppendFlags wrote. It fails if a bit beyond the given flags is set.
func (r *Reader) Flags(flags ...*bool) {
	b := r.Byte()
	for i, flag := range flags {
		*flag = b&(1<<i) != 0
	}
	if b>>len(flags) != 0 {
		r.Fail("unknown flag")
	}
}

// AppendBytes appends the length of b as an unsigned varint, and then b.
func AppendBytes[T string | []byte](dst []byte, b T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// AppendFlags appends up to eight flags as one byte, lowest bit first.
func AppendFlags(dst []byte, flags ...bool) []byte {
	var b byte
	for i, flag := range flags {
		if flag {
			b |= 1 << i
		}
	}
	return append(dst, b)
}

// AppendTexts appends each text with its length.
func AppendTexts(dst []byte, texts ...string) []byte {
	for _, text := range texts {
		dst = AppendBytes(dst, text)
	}
	return dst
}
