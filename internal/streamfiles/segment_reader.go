package streamfiles

import (
	"errors"
	"io"
	"slices"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// segmentReader reads and verifies the files of a segment, and owns the large chunks that readers share.
// Its caller says what the segment must hold. It is safe for concurrent use.
type segmentReader struct {
	dir   *directory
	large *largeChunks
}

func newSegmentReader(dir *directory) *segmentReader {
	return &segmentReader{dir: dir, large: newLargeChunks()}
}

// locate returns the place of a query's first chunk. That is the oldest chunk that ends after q.Offset and is not
// older than q.Time. q.Hint may hold the place already, from the previous read. Otherwise locate reads up to
// log2(chunks) records of the index.
func (s *segmentReader) locate(key segmentKey, g chunks.Segment, q chunks.Query) (at chunks.Place, err error) {
	at.Segment = g.First
	if q.Offset <= g.First && q.Time <= g.Oldest {
		return at, nil // the segment's first chunk
	}
	hintIsInside := q.Hint.Segment == g.First && q.Hint.Position > 0 && q.Hint.Position < g.Bytes
	if hintIsInside && q.Time == 0 {
		return q.Hint, nil
	}
	path := s.dir.path(key) + indexSuffix
	f, err := files.Open(s.dir.files, path)
	if err != nil {
		return at, &Damage{path, 0, err, key, g.Next}
	}
	defer f.Close()
	// Binary search. The result "at" holds the earliest fitting chunk so far.
	for low, high := uint64(0), g.Chunks; low < high; {
		slot := low + (high-low)/2
		r, err := readRecord(f, slot)
		if err != nil {
			return at, &Damage{path, slot * recordSize, err, key, g.Next}
		}
		if record := parseRecord(r); record.next > q.Offset && record.time >= q.Time {
			high = slot
			at.Slot, at.Position = slot, record.position
		} else {
			low = slot + 1
		}
	}
	return at, nil
}

// readRecord reads and verifies a record of an index.
func readRecord(index io.ReaderAt, slot uint64) (r [recordSize]byte, err error) {
	if _, err = index.ReadAt(r[:], int64(slot*recordSize)); err == nil && !isIntact(r) {
		err = errRecord
	}
	return r, err
}

// endOfChunk returns the first offset after a chunk. Without a good index, it returns the end of the segment.
func (s *segmentReader) endOfChunk(key segmentKey, g chunks.Segment, slot uint64) uint64 {
	f, err := files.Open(s.dir.files, s.dir.path(key)+indexSuffix)
	if err != nil {
		return g.Next
	}
	defer f.Close()
	r, err := readRecord(f, slot)
	if err != nil {
		return g.Next
	}
	return parseRecord(r).next
}

// readInto says where a read puts its chunks.
type readInto struct {
	buffer []byte
	// sharesLargeChunks lets the read return a large chunk that another reader has in memory. Such a read would not
	// notice damage in the file, so repairs, probes and Verify don't set the flag.
	sharesLargeChunks bool
}

// readAt reads and verifies chunks. It fails only if the first of them is damaged.
func (s *segmentReader) readAt(key segmentKey, g chunks.Segment, at chunks.Place, q chunks.Query, into readInto) (chunks.Run, error) {
	path := s.dir.path(key) + segmentSuffix
	remaining := g.Bytes - min(at.Position, g.Bytes)
	data, err := s.readChunks(path, at.Position, remaining, q.MaxBytes, into)
	if err == nil {
		first := chunks.Chunk(data)
		// The first chunk must hold the wanted offset. Only a query by time may get a later chunk.
		if first.Next() <= q.Offset || (q.Time == 0 && first.First() > max(q.Offset, g.First)) {
			err = errOffset
		}
	}
	if err != nil {
		return chunks.Run{}, &Damage{path, at.Position, err, key, s.endOfChunk(key, g, at.Slot)}
	}
	return chunks.Run{Place: at, Data: data}, nil
}

// readChunks returns the good chunks at a position of a file. It returns up to maxBytes, but at least one chunk. The
// parameter "remaining" is the number of bytes that the segment should have from that position on.
func (s *segmentReader) readChunks(path string, position, remaining uint64, maxBytes int, into readInto) ([]byte, error) {
	f, err := files.Open(s.dir.files, path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	// readUpTo extends data, the bytes read so far, to the given size. It stops early at the end of the segment or
	// of the file.
	readUpTo := func(data []byte, size int) ([]byte, error) {
		size = int(min(uint64(size), remaining))
		data = slices.Grow(data, size-len(data))
		in := baddisk.Reader{File: f} // An unreadable sector fails the checksum of its own chunk, and spares the others.
		n, err := in.ReadAt(data[len(data):size], int64(position)+int64(len(data)))
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return data[:len(data)+n], err
	}
	data, err := readUpTo(into.buffer[:0], max(maxBytes, chunks.HeaderSize))
	if err != nil {
		return nil, err
	}
	// This is the size of the first chunk. A bad header gives the size 0, and Verified then reports the error.
	size, _ := chunks.Size(data)
	if size <= len(data) {
		return Verified(data)
	}
	// The first chunk is longer than the bytes read so far. finish reads its rest.
	finish := func(beginning []byte) ([]byte, error) {
		whole, err := readUpTo(beginning, size)
		if err != nil {
			return nil, err
		}
		return Verified(whole)
	}
	if size <= largeChunk {
		return finish(data)
	}
	// A large chunk is read again from its start. Only a few such reads run at a time, so thousands of readers may
	// have to wait. If each kept the chunk's beginning meanwhile, those buffers would take much memory.
	readLarge := func() ([]byte, error) { return finish(nil) }
	if into.sharesLargeChunks {
		return s.large.share(filePlace{path, position}, readLarge)
	}
	return s.large.read(readLarge)
}

// Verified returns the good chunks with which the bytes begin. It fails if there is none.
func Verified(data []byte) ([]byte, error) {
	one, rest, err := chunks.Cut(data)
	if err != nil {
		return nil, err
	}
	for {
		next, after, err := chunks.Cut(rest)
		if err != nil || next.First() != one.Next() {
			return data[:len(data)-len(rest)], nil
		}
		one, rest = next, after
	}
}

// beginsAs reports whether a file begins with a segment's first chunk. The file's name doesn't prove that,
// because a stream can be deleted, and recreated under its id.
func (s *segmentReader) beginsAs(key segmentKey, g chunks.Segment) bool {
	data, err := s.readChunks(s.dir.path(key)+segmentSuffix, 0, g.Bytes, 0, readInto{})
	return err == nil && chunks.Chunk(data).Time() == g.Oldest
}
