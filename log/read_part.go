package log

import (
	"hash/crc32"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A record has one checksum, so Read must read a whole entry to return one message. That is too slow
// if small messages are read in random order from large entries, as delayed messages are. So ReadPart
// verifies a record once, and keeps a checksum for each block of the record in memory. The parity
// has such checksums too, but may be absent, and would take a second read.

const (
	// partBlock is the number of bytes that one checksum of ReadPart covers.
	partBlock = 4 << 10
	// minBlocks is the size in blocks below which reading a whole record costs little more than reading a part.
	minBlocks = 4
)

// blockSums holds the checksums of the blocks of a segment's records. They take at most 0.5 % of
// the segment's size, plus the directories of thin entries, and are freed with the segment. The zero value is ready for use.
type blockSums struct {
	mu       sync.Mutex
	byOffset map[int64]*verifiedRecord // key: the record's offset. The values never change.
}

func (s *blockSums) get(offset int64) *verifiedRecord {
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
	v := &verifiedRecord{sums: sums}
	if payload := record[headerSize:]; entry.IsThin(payload) {
		d, _ := entry.DirectoryOf(payload) // An empty directory leaves each error to Read.
		v.directory = new(d.Clone())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byOffset == nil {
		s.byOffset = make(map[int64]*verifiedRecord)
	}
	s.byOffset[offset] = v
}

// ReadPart returns the verified bytes that ref names. They lie in the second result, which is the
// given buffer or a larger one. The first call for an entry reads the whole entry, and later calls read
// little more than the part. It fails like Read, and with entry.ErrContent if the entry is too short.
func (l *Log) ReadPart(id entry.GroupID, ref entry.Ref, buffer []byte) (part, grown []byte, err error) {
	at, err := l.locate(id, ref.Index)
	if err != nil {
		return nil, buffer, err
	}
	if at.size >= minBlocks*partBlock {
		if known := at.file.sums.get(int64(at.offset)); known != nil {
			part, buffer = l.readBlocks(at, known, ref, buffer)
		} else {
			part, buffer = l.readFirst(at, id, ref, buffer)
		}
	}
	if part != nil {
		return part, buffer, nil
	}
	// The record is small, has moved, or is damaged. Read handles each of these cases.
	payload, err := l.Read(id, ref.Index, buffer)
	if err != nil {
		return nil, buffer, err
	}
	part, err = ref.In(payload)
	return part, payload, err
}

// verifiedRecord is what ReadPart knows of a record that it has read.
type verifiedRecord struct {
	sums      []uint32
	directory *entry.Directory // nil unless the entry is thin
}

// readFirst reads and verifies a whole record, and keeps its checksums. The part is nil after any failure.
func (l *Log) readFirst(at located, id entry.GroupID, ref entry.Ref, buffer []byte) (part, grown []byte) {
	buffer = slices.Grow(buffer[:0], int(at.size))[:at.size]
	if l.readAt(at.file, buffer, int64(at.offset)) != nil {
		return nil, buffer
	}
	if _, payload, err := verify(buffer, id, ref.Index, at); err == nil {
		at.file.sums.add(int64(at.offset), buffer)
		part, _ = ref.In(payload)
	}
	return part, buffer
}

// readBlocks is like readFirst, but reads only the blocks that hold the part.
func (l *Log) readBlocks(at located, known *verifiedRecord, ref entry.Ref, buffer []byte) (part, grown []byte) {
	offset := uint64(ref.Offset)
	var err error
	if known.directory != nil {
		offset, err = known.directory.Find(ref)
	}
	start := headerSize + int(offset)
	end := start + int(ref.Size)
	if err != nil || end > int(at.size) {
		return nil, buffer
	}
	from, to := start/partBlock*partBlock, min((end+partBlock-1)/partBlock*partBlock, int(at.size))
	buffer = slices.Grow(buffer[:0], to-from)[:to-from]
	if l.readAt(at.file, buffer, int64(at.offset)+int64(from)) != nil || !matchSums(buffer, known.sums[from/partBlock:]) {
		return nil, buffer
	}
	return buffer[start-from : end-from], buffer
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
