package streamfiles

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// A checksum can name a flipped bit, but it then checks next to nothing. So a correction needs two. The writer keeps a
// CRC-32C of each span of chunks, which names the bit. The chunk's own checksums then confirm it.
//
// Sync adds the sums to the file FIRST.sums, but doesn't sync that file. A sum that is lost, damaged or outdated can only
// prevent a correction. Replicas have different sums, because their spans end at their own checkpoints.

const (
	sumsSuffix = ".sums"
	sumSize    = 12
	// A span ends once it has spanBytes. The search for a bit skips spans above maxCorrected, which bounds its time.
	spanBytes, maxCorrected = 256 << 10, 32 << 20
)

// sums holds the second checksums that are in no file yet. The zero value is empty. It is safe for concurrent use.
type sums struct {
	mu struct {
		sync.Mutex
		spans map[segmentKey][]span
	}
}

// add notes chunks that were written.
func (s *sums) add(key segmentKey, run chunks.Run) {
	s.mu.Lock()
	defer s.mu.Unlock()
	spans, position := s.mu.spans[key], int64(run.Position)
	if n := len(spans); n == 0 || spans[n-1].to != position || position-spans[n-1].from >= spanBytes {
		spans = append(spans, span{from: position, to: position})
		base.Put(&s.mu.spans, key, spans)
	}
	spans[len(spans)-1].add(run.Data)
}

// save moves the sums to their files.
func (s *sums) save(dir *directory) {
	s.mu.Lock()
	taken := s.mu.spans
	s.mu.spans = nil
	s.mu.Unlock()
	paths := make(map[string]segmentKey, len(taken))
	for key := range taken {
		paths[dir.path(key)+sumsSuffix] = key
	}
	for path, key := range base.InKeyOrder(paths) {
		if !dir.isAbsent(key) {
			_ = appendSums(dir.files, path, taken[key]) // The chunks are safe without them.
		}
		if dir.isAbsent(key) { // Retention has removed the segment meanwhile.
			_ = dir.files.Remove(path) // The next Open tries again.
		}
	}
}

func appendSums(system files.System, path string, spans []span) error {
	var b []byte
	for _, one := range spans {
		for _, field := range [...]uint32{uint32(one.from), uint32(one.to), one.sum} {
			b = binary.LittleEndian.AppendUint32(b, field)
		}
	}
	f, err := system.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil {
		_, err = f.WriteAt(b, info.Size()/sumSize*sumSize) // A crash may have torn the last sum.
	}
	return errors.Join(err, f.Close())
}

// of returns all known sums of a segment.
func (s *sums) of(dir *directory, key segmentKey) []span {
	s.mu.Lock()
	spans := slices.Clone(s.mu.spans[key])
	s.mu.Unlock()
	b, _ := files.ReadFile(dir.files, dir.path(key)+sumsSuffix) // Releases before 0.8.0 wrote no such file.
	for ; len(b) >= sumSize; b = b[sumSize:] {
		field := func(i int) uint32 { return binary.LittleEndian.Uint32(b[4*i:]) }
		spans = append(spans, span{int64(field(0)), int64(field(1)), field(2)})
	}
	return spans
}

// correct returns the chunks from a damaged one on, if a single flipped bit explains the damage. Otherwise it returns nil.
func (c *Copy) correct(key segmentKey, g chunks.Segment, at chunks.Edge) []byte {
	c.syncing.Lock() // During a Sync, some sums are neither in memory nor in their file.
	spans := c.sums.of(c.dir, key)
	c.syncing.Unlock()
	f, err := files.Open(c.dir.files, c.dir.path(key)+segmentSuffix)
	if err != nil {
		return nil
	}
	defer f.Close()
	position := int64(at.Position)
	for _, s := range spans {
		if position < s.from || position >= s.to || s.to-s.from > maxCorrected {
			continue
		}
		data := s.readCorrected(f)
		if data == nil {
			continue
		}
		good, err := Verified(data[position-s.from : min(s.to, int64(g.Bytes))-s.from])
		if err == nil && chunks.Chunk(good).First() == at.Offset {
			return good
		}
	}
	return nil
}

// add extends a span by the bytes that follow it.
func (s *span) add(b []byte) {
	s.to += int64(len(b))
	s.sum = crc32.Update(s.sum, castagnoli, b)
}

// readCorrected returns a span's bytes with the one change that makes them fit its sum, or nil.
func (s *span) readCorrected(segment io.ReaderAt) []byte {
	data := make([]byte, s.to-s.from)
	if n, _ := segment.ReadAt(data, s.from); n < len(data) || !baddisk.GuessBit(data, binary.LittleEndian.AppendUint32(nil, s.sum), 0) {
		return nil
	}
	return data
}
