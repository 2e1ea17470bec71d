package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
)

// This file corrects a flipped bit. A CRC-32C can name that bit, but it then checks next to nothing: n random bytes look
// like one flipped bit in n of 2^29 cases. So a correction counts only if a second checksum confirms it, which is a CRC-32
// with the polynomial of IEEE. Data without a second checksum is never corrected.
//
// In a segment, a check record follows the records of each group commit, and has their second checksum.

const (
	// maxCorrected is the size of the largest record that is searched for a flipped bit. It bounds the search's time.
	maxCorrected = 32 << 20
	// secondSumMark is set beside a checkpoint's second checksum, to tell that from the zeros in older files.
	secondSumMark = 1 << 32
)

// checkRecord returns the check record for the given number of bytes before it.
func checkRecord(length int64, sum uint32) record {
	return record{kind: kindFront, term: uint64(length)<<32 | uint64(sum)}
}

// isCheck reports whether r is a check record. That is a front record that drops no segment, so all releases ignore it.
func (r record) isCheck() bool { return r.kind == kindFront && r.index == 0 }

// segmentImage holds the bytes of a segment, which may be damaged.
type segmentImage struct {
	content       []byte
	first         uint64
	wasUnreadable bool // some sectors were replaced by zeros
}

func readImage(system files.System, s *segment) (segmentImage, error) {
	f, err := files.Open(system, s.path)
	if err != nil {
		return segmentImage{}, err
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return segmentImage{}, err
	}
	content := make([]byte, info.Size())
	in := baddisk.Reader{File: f}
	n, err := in.ReadAt(content, 0)
	if errors.Is(err, io.EOF) { // The writer has cut off the preallocated bytes meanwhile.
		err = nil
	}
	return segmentImage{content[:n], s.first, in.Unreadable > 0}, err
}

// bounds returns where the record with its length prefix at an offset begins and ends, or zeros if it doesn't fit.
func (m *segmentImage) bounds(at int) (from, to int) {
	size, n := binary.Uvarint(m.content[at:])
	if n <= 0 || size < headerSize || size > uint64(len(m.content)-at-n) || n != prefixLen(int64(size)) {
		return 0, 0
	}
	return at + n, at + n + int(size)
}

// recordAt returns the valid record at an offset, and its end. That is 0 if there is none.
func (m *segmentImage) recordAt(at int) (r record, next int) {
	from, to := m.bounds(at)
	if to == 0 {
		return r, 0
	}
	// No entry's term or index has 48 bits. This spares a search through random bytes nearly all long checksums.
	b := m.content[from:to]
	if len(b) > headerSize && (binary.LittleEndian.Uint64(b[9:])|binary.LittleEndian.Uint64(b[17:]))>>48 != 0 {
		return r, 0
	}
	r, _, err := parseRecord(b, m.first, int64(from))
	if err != nil {
		return r, 0
	}
	return r, to
}

// correctAt undoes a single flipped bit in the invalid record at an offset, or in its length prefix.
func (m *segmentImage) correctAt(at int) bool {
	for bit := range 8 * min(binary.MaxVarintLen32, len(m.content)-at) {
		m.content[at+bit/8] ^= 1 << (bit % 8)
		from, _ := m.bounds(at)
		if _, next := m.recordAt(at); next > 0 && at+bit/8 < from { // The unchanged record's checksum confirms its length.
			return true
		}
		m.content[at+bit/8] ^= 1 << (bit % 8)
	}
	from, to := m.bounds(at)
	guess := bytes.Clone(m.content[from:to])
	return guessRecord(guess, m.first, int64(from)) && m.accept(guess, from)
}

// accept puts a guessed record into the image if it is confirmed there. The offset is the one after the length prefix.
func (m *segmentImage) accept(guess []byte, offset int) bool {
	if offset+len(guess) > len(m.content) {
		return false
	}
	damaged := bytes.Clone(m.content[offset:][:len(guess)])
	copy(m.content[offset:], guess)
	if m.isConfirmed(offset - prefixLen(int64(len(guess)))) {
		return true
	}
	copy(m.content[offset:], damaged)
	return false
}

// isConfirmed reports whether the next check record covers the record at an offset, and has the right checksum.
func (m *segmentImage) isConfirmed(at int) bool {
	r, next := m.recordAt(at)
	if r == (record{kind: kindSynced, offset: int64(at) + 1, size: headerSize}) { // All synced records are alike.
		return true
	}
	end := at
	for next > 0 && !r.isCheck() {
		end = next
		r, next = m.recordAt(end)
	}
	from := int64(end) - int64(r.term>>32)
	return next > 0 && from >= 0 && from <= int64(at) && crc32.ChecksumIEEE(m.content[from:end]) == uint32(r.term)
}

// guessRecord is baddisk.GuessBit for a record without its length prefix.
func guessRecord(b []byte, segment uint64, offset int64) bool {
	return len(b) >= headerSize && len(b) <= maxCorrected && baddisk.GuessBit(b[4:], b[:4], placeSeed(segment, offset))
}

// checkpointSum returns what a checkpoint's last pair holds, given the second checksum of all bytes before that pair.
func checkpointSum(before uint32, stateBytes []byte) uint64 {
	return secondSumMark | uint64(crc32.Update(before, crc32.IEEETable, stateBytes))
}

// correctCheckpoint undoes a single flipped bit in a checkpoint's file, and reports whether it has done so.
func correctCheckpoint(system files.System, path string) bool {
	b, err := files.ReadFile(system, path)
	if err != nil || int64(len(b)) < checkpointHeaderSize+checkpointTailSize || !baddisk.GuessBit(b[:len(b)-4], b[len(b)-4:], 0) {
		return false
	}
	end := int64(len(b)) - checkpointTailSize
	stored := replacement{binary.LittleEndian.Uint64(b[end:]), binary.LittleEndian.Uint64(b[end+8:])}
	want := replacement{from: checkpointSum(crc32.ChecksumIEEE(b[:end]), b[end+replacementSize:][:8])}
	return stored == want && writeAtomically(system, path, b) == nil
}
