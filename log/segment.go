package log

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// segment is one file in tidwall/wal's format. Log.mu guards the fields size, count and live.
type segment struct {
	id    uint32 // ordinal in this process, from 1; place.segment holds this id
	first uint64 // sequence number of the first record, from 1; this number is also the file's name
	path  string
	size  int64
	count uint64 // number of records
	live  int64  // bytes of live entries, including length prefixes

	file atomic.Pointer[files.File] // for reading; owned by fileCache
	sums blockSums                  // see ReadPart
}

func segmentName(first uint64) string { return fmt.Sprintf("%020d", first) }

func newSegment(dir string, id uint32, first uint64) *segment {
	return &segment{id: id, first: first, path: filepath.Join(dir, segmentName(first))}
}

// maxOpenSegments is the maximum number of segment files that are open for reading.
const maxOpenSegments = 96

// fileCache keeps up to maxOpenSegments segments open for reading. When it is full, it closes the
// segment that was opened first.
type fileCache struct {
	files files.System

	mu   sync.Mutex
	ring []*segment // open or dropped segments in the order of opening; the oldest is ring[next]
	next int
	done bool
}

// readSome reads up to len(b) bytes of s at offset, fewer at the end of the file. If another goroutine
// closes the file before the read, readSome reopens the file. It returns fs.ErrNotExist for a
// dropped segment.
func (c *fileCache) readSome(s *segment, b []byte, offset int64) (int, error) {
	for {
		f, err := c.open(s)
		if err != nil {
			return 0, err
		}
		n, err := (*f).ReadAt(b, offset)
		if errors.Is(err, fs.ErrClosed) {
			s.file.CompareAndSwap(f, nil)
			continue
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return n, err
	}
}

func (c *fileCache) open(s *segment) (*files.File, error) {
	if f := s.file.Load(); f != nil {
		return f, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.done {
		return nil, ErrClosed
	}
	if f := s.file.Load(); f != nil {
		return f, nil
	}
	f, err := files.Open(c.files, s.path)
	if err != nil {
		return nil, err
	}
	if len(c.ring) < maxOpenSegments {
		c.ring = append(c.ring, s)
	} else {
		closeSegment(c.ring[c.next])
		c.ring[c.next] = s
		c.next = (c.next + 1) % len(c.ring)
	}
	s.file.Store(&f)
	return &f, nil
}

// closeSegment closes s's file. A read in progress still succeeds.
func closeSegment(s *segment) {
	if f := s.file.Swap(nil); f != nil {
		_ = (*f).Close() // read-only: nothing is lost
	}
}

// drop closes a segment that is about to be removed.
func (c *fileCache) drop(s *segment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	closeSegment(s)
}

func (c *fileCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.done = true
	for _, s := range c.ring {
		closeSegment(s)
	}
	c.ring = nil
}
