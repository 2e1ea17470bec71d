package streamfiles

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sort"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

var (
	errRecord = errors.New("the record's checksum is wrong")
	errOffset = errors.New("the chunk has other offsets than expected")
)

// Damage says that a file can't be read, or doesn't hold what it must.
type Damage struct {
	File     string
	Position uint64 // in bytes
	Err      error
	segment  segmentKey
	next     uint64
}

func (d *Damage) Error() string { return fmt.Sprintf("%s at byte %d: %v", d.File, d.Position, d.Err) }

func (d *Damage) Unwrap() error { return d.Err }

// NextOffset returns the first offset after the chunk that Read could not return. If the index is damaged
// too, it returns the end of the segment.
func (d *Damage) NextOffset() uint64 { return d.next }

// Await waits until a stream has a message at the offset or later, or had one. It also waits for a stream
// that the replica doesn't know, because the replica may lag.
//
// Errors: ErrClosed; ctx.Err().
func (c *Copy) Await(ctx context.Context, q entry.QueueID, offset uint64) error {
	for {
		c.mu.Lock()
		if s := c.mu.streams[q]; s != nil && s.Next > offset {
			c.mu.Unlock()
			return nil
		}
		if c.mu.waiting[q] == nil {
			c.mu.waiting[q] = make(chan struct{})
		}
		changed := c.mu.waiting[q]
		c.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-c.context.Done():
			return ErrClosed
		}
	}
}

// Read answers a query. The run lies in the buffer, unless that is too small. The caller must not change
// the run, but may pass it as the next buffer.
//
// Errors: ErrClosed; *Damage, for which the caller should call Repair or RepairSoon.
func (c *Copy) Read(q chunks.Query, buffer []byte) (chunks.Run, error) {
	if cap(buffer) > largeChunk { // Other readers may share it.
		buffer = nil
	}
	for c.context.Err() == nil {
		cut := c.cutFor(q)
		if q.Offset < cut {
			q.Offset, q.Hint = cut, chunks.Place{}
		}
		g, end, found := c.find(q)
		if !found || q.MaxBytes == 0 {
			return chunks.Run{End: end}, nil
		}
		key := segmentKey{q.Queue, g.First}
		at, err := c.locate(key, g, q)
		var run chunks.Run
		inIndex := err != nil
		if err == nil {
			run, err = c.readAt(key, g, at, q, readInto{buffer: buffer, shares: true})
		}
		run.End = end
		if err == nil {
			return run.From(cut), nil
		}
		if _, still := c.listed(key); still && c.context.Err() == nil { // Otherwise the file was removed meanwhile.
			if inIndex && c.config.OnDamage != nil { // A repair rebuilds the index without looking at it.
				c.config.OnDamage()
			}
			return chunks.Run{}, err
		}
	}
	return chunks.Run{}, ErrClosed
}

// cutFor returns the offset before which a query gets no messages.
func (c *Copy) cutFor(q chunks.Query) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.mu.streams[q.Queue]; s != nil && q.Retained {
		return s.Cut
	}
	return 0
}

// IDs returns the replica's streams. It may omit those that never had a message.
func (c *Copy) IDs() []entry.QueueID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.mu.streams))
}

// TimeAt returns the time of the oldest chunk that ends after the offset, in Unix milliseconds. It reads only
// the index, and returns false if that doesn't tell.
func (c *Copy) TimeAt(stream entry.QueueID, offset uint64) (millis int64, known bool) {
	q := chunks.Query{Queue: stream, Offset: offset}
	g, _, found := c.find(q)
	if !found || offset <= g.First {
		return g.Oldest, found
	}
	key := segmentKey{stream, g.First}
	at, err := c.locate(key, g, q)
	if err != nil {
		return 0, false
	}
	f, err := files.Open(c.config.Files, c.path(key)+indexSuffix)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	r, err := readRecord(f, at.Slot)
	return int64(binary.BigEndian.Uint64(r[8:])), err == nil
}

// find returns the segment that has a query's first chunk, and the stream's end.
func (c *Copy) find(q chunks.Query) (g chunks.Segment, end uint64, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.mu.streams[q.Queue]
	if s == nil {
		return g, 0, false
	}
	i := sort.Search(len(s.Segments), func(i int) bool { return s.Segments[i].Next > q.Offset })
	for i < len(s.Segments) && s.Segments[i].Newest < q.Time { // The segments' times need not be in order.
		i++
	}
	if i == len(s.Segments) {
		return g, s.Next, false
	}
	return s.Segments[i], s.Next, true
}

// locate returns the place of a query's first chunk. It may read log2(chunks) records of the index.
func (c *Copy) locate(key segmentKey, g chunks.Segment, q chunks.Query) (at chunks.Place, err error) {
	at.Segment = g.First
	switch {
	case q.Offset <= g.First && q.Time <= g.Oldest:
		return at, nil
	case q.Hint.Segment == g.First && q.Hint.Position > 0 && q.Hint.Position < g.Bytes && q.Time == 0:
		return q.Hint, nil
	}
	path := c.path(key) + indexSuffix
	f, err := files.Open(c.config.Files, path)
	if err != nil {
		return at, &Damage{path, 0, err, key, g.Next}
	}
	defer f.Close()
	for low, high := uint64(0), g.Chunks; low < high; {
		slot := low + (high-low)/2
		r, err := readRecord(f, slot)
		if err != nil {
			return at, &Damage{path, slot * recordSize, err, key, g.Next}
		}
		if binary.BigEndian.Uint64(r[:]) > q.Offset && int64(binary.BigEndian.Uint64(r[8:])) >= q.Time {
			high, at.Slot, at.Position = slot, slot, uint64(binary.BigEndian.Uint32(r[16:]))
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
func (c *Copy) endOfChunk(key segmentKey, g chunks.Segment, slot uint64) uint64 {
	f, err := files.Open(c.config.Files, c.path(key)+indexSuffix)
	if err != nil {
		return g.Next
	}
	defer f.Close()
	r, err := readRecord(f, slot)
	if err != nil {
		return g.Next
	}
	return binary.BigEndian.Uint64(r[:])
}

// readInto says where a read puts its chunks.
type readInto struct {
	buffer []byte
	shares bool // a large chunk may come from another reader's memory, and so proves nothing about the file
}

// readAt reads and verifies chunks. It fails only if the first of them is damaged.
func (c *Copy) readAt(key segmentKey, g chunks.Segment, at chunks.Place, q chunks.Query, into readInto) (chunks.Run, error) {
	path := c.path(key) + segmentSuffix
	data, err := c.readChunks(path, at.Position, g.Bytes-min(at.Position, g.Bytes), q.MaxBytes, into)
	if err == nil {
		first := chunks.Chunk(data)
		if first.Next() <= q.Offset || (q.Time == 0 && first.First() > max(q.Offset, g.First)) {
			err = errOffset
		}
	}
	if err != nil {
		return chunks.Run{}, &Damage{path, at.Position, err, key, c.endOfChunk(key, g, at.Slot)}
	}
	return chunks.Run{Place: at, Data: data}, nil
}

// readChunks returns the good chunks at a position of a file, at least one. The file should have so many more bytes.
func (c *Copy) readChunks(path string, position, more uint64, maxBytes int, into readInto) ([]byte, error) {
	f, err := files.Open(c.config.Files, path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	fill := func(data []byte, size int) ([]byte, error) {
		size = int(min(uint64(size), more))
		data = slices.Grow(data, size-len(data))
		n, err := f.ReadAt(data[len(data):size], int64(position)+int64(len(data)))
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return data[:len(data)+n], err
	}
	data, err := fill(into.buffer[:0], max(maxBytes, chunks.HeaderSize))
	if err != nil {
		return nil, err
	}
	size, _ := chunks.Size(data)
	if size <= len(data) {
		return Verified(data)
	}
	finish := func(beginning []byte) ([]byte, error) {
		whole, err := fill(beginning, size)
		if err != nil {
			return nil, err
		}
		return Verified(whole)
	}
	if size <= largeChunk {
		return finish(data)
	}
	readLarge := func() ([]byte, error) { return finish(nil) } // Thousands of readers may wait, so none keeps its beginning.
	if into.shares {
		return c.large.share(filePlace{path, position}, readLarge)
	}
	return c.large.read(readLarge)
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
