package streamfiles

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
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
	segment  segmentKey // the segment to which File belongs
	next     uint64     // see NextOffset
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

// Read returns the run of verified chunks that a query asks for. The run lies in the buffer, unless the buffer is
// too small. The caller must not change the run, but may pass it as the next buffer.
//
// Errors: ErrClosed; *Damage, for which the caller should call Repair or RepairSoon.
func (c *Copy) Read(q chunks.Query, buffer []byte) (chunks.Run, error) {
	// Don't overwrite a large buffer. It may be a chunk from an earlier Read, which other readers share.
	if cap(buffer) > largeChunk {
		buffer = nil
	}
	// The loop retries in one case: a read has failed because its segment was removed meanwhile. The next round then
	// looks among the remaining segments.
	for c.context.Err() == nil {
		cut := c.cutFor(q)
		if q.Offset < cut {
			q.Offset, q.Hint = cut, chunks.Place{} // The hint was the place of the former offset.
		}
		g, end, found := c.find(q)
		if !found || q.MaxBytes == 0 { // A query for 0 bytes asks only for the stream's end.
			return chunks.Run{End: end}, nil
		}
		key := segmentKey{q.Queue, g.First}
		at, err := c.reader.locate(key, g, q)
		isIndexDamaged := err != nil // locate reads only the index.
		var run chunks.Run
		if !isIndexDamaged {
			run, err = c.reader.readAt(key, g, at, q, readInto{buffer: buffer, sharesLargeChunks: true})
		}
		if err == nil {
			run.End = end
			return run.From(cut), nil // The first chunk may begin before the cut.
		}
		if _, stillExists := c.listed(key); stillExists && c.context.Err() == nil {
			// Report a damaged index here. A repair would not notice it, because it rewrites the index without
			// reading it.
			if isIndexDamaged && c.config.OnDamage != nil {
				c.config.OnDamage()
			}
			return chunks.Run{}, err
		}
	}
	return chunks.Run{}, ErrClosed
}

// cutFor returns the stream's cut: the offset up to which an operator has removed its messages. The files may still
// hold those messages, and only a query with the flag Retained must skip them. For another query, such as a repair's,
// cutFor returns 0.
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

// TimeAt returns the time of the oldest chunk that ends after the offset, in Unix milliseconds. It reads only the
// index, and returns false if there is no such chunk or the index is damaged.
func (c *Copy) TimeAt(stream entry.QueueID, offset uint64) (millis int64, known bool) {
	q := chunks.Query{Queue: stream, Offset: offset}
	g, _, found := c.find(q)
	if !found {
		return 0, false
	}
	if offset <= g.First {
		return g.Oldest, true // the time of the segment's first chunk
	}
	key := segmentKey{stream, g.First}
	at, err := c.reader.locate(key, g, q)
	if err != nil {
		return 0, false
	}
	f, err := files.Open(c.config.Files, c.dir.path(key)+indexSuffix)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	r, err := readRecord(f, at.Slot)
	return int64(binary.BigEndian.Uint64(r[8:])), err == nil // A record has the time at byte 8.
}

// find returns the segment that has a query's first chunk, and the stream's end. That chunk is the oldest one that
// ends after q.Offset and is not older than q.Time.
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
