package log

import (
	"hash/crc32"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A record has one checksum, so Read must read a whole entry to return one message. That is too slow
// if small messages are read in random order from large entries, as delayed messages are. So ReadPart
// verifies a record once, and keeps a checksum for each block of the record in memory. Checksums in
// the file would need a new format, and every append would pay for them.

const (
	// partBlock is the number of bytes that one checksum of ReadPart covers.
	partBlock = 4 << 10
	// minBlocks is the size in blocks below which reading a whole record costs little more than reading a part.
	minBlocks = 4
)

// blockSums holds the checksums of the blocks of a segment's records. They take at most 0.5 % of
// the segment's size, and are freed with the segment. The zero value is ready for use.
type blockSums struct {
	mu       sync.Mutex
	byOffset map[int64][]uint32 // key: the record's offset. The slices never change.
}

func (s *blockSums) get(offset int64) []uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byOffset[offset]
}

// add computes and keeps the checksums of a verified record.
func (s *blockSums) add(offset int64, record []byte) {
	sums := make([]uint32, 0, (len(record)+partBlock-1)/partBlock)
	for block := range slices.Chunk(record, partBlock) {
		sums = append(sums, crc32.Checksum(block, castagnoli))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byOffset == nil {
		s.byOffset = make(map[int64][]uint32)
	}
	s.byOffset[offset] = sums
}

// ReadPart returns the verified bytes that ref names. They lie in the second result, which is the
// given buffer or a larger one. The first call for an entry reads the whole entry, and later calls read
// little more than the part. It fails like Read, and with entry.ErrContent if the entry is too short.
func (l *Log) ReadPart(id entry.GroupID, ref entry.Ref, buffer []byte) (part, grown []byte, err error) {
	at, err := l.locate(id, ref.Index)
	if err != nil {
		return nil, buffer, err
	}
	start := headerSize + int(ref.Offset)
	if end := start + int(ref.Size); at.size >= minBlocks*partBlock && end <= int(at.size) {
		from, to := 0, int(at.size)
		sums := at.file.sums.get(int64(at.offset))
		if sums != nil {
			from, to = start/partBlock*partBlock, min((end+partBlock-1)/partBlock*partBlock, to)
		}
		buffer = slices.Grow(buffer[:0], to-from)[:to-from]
		switch {
		case l.readAt(at.file, buffer, int64(at.offset)+int64(from)) != nil:
		case sums == nil:
			if _, _, err := verify(buffer, id, ref.Index, at); err == nil {
				at.file.sums.add(int64(at.offset), buffer)
				return buffer[start:end], buffer, nil
			}
		case matchSums(buffer, sums[from/partBlock:]):
			return buffer[start-from : end-from], buffer, nil
		}
	}
	// The record is small, has moved, or is damaged. Read handles each of these cases.
	payload, err := l.Read(id, ref.Index, buffer)
	if err != nil {
		return nil, buffer, err
	}
	part, err = ref.In(payload)
	return part, payload, err
}

// matchSums reports whether consecutive blocks have the given checksums.
func matchSums(blocks []byte, sums []uint32) bool {
	for i := 0; len(blocks) > 0; i++ {
		n := min(len(blocks), partBlock)
		if crc32.Checksum(blocks[:n], castagnoli) != sums[i] {
			return false
		}
		blocks = blocks[n:]
	}
	return true
}
