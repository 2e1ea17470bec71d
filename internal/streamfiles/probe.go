package streamfiles

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// A probe is another replica's question whether this one has a chunk. If the answer is no, the asking replica may
// finish its catch-up without that chunk, and record a gap in its place. The asker then counts as a full replica, so
// the group may delete the replica that answered. If that replica had reported a good chunk as missing, the chunk would
// be lost. So in any doubt, a probe returns an error instead of a gap.

var (
	errNotReached = errors.New("this replica has not reached the chunk, or has removed its segment")
	errUnindexed  = errors.New("a good chunk follows the damage, but the index doesn't list it")
)

// Probe returns this replica's chunks from the chunk boundary p.At on, or the gap that begins there. A replica that
// is catching up answers too, for the segments that it is fetching. Otherwise two replicas that catch up would wait
// for each other, because each accepts a gap only after all other replicas have answered.
func (c *Copy) Probe(p chunks.Probe) (chunks.Finding, error) {
	key := segmentKey{p.Queue, p.At.Segment}
	c.mu.Lock()
	// The segment may be in this replica's own lists, or in those that its catch-up is filling. A list without it gives
	// a segment of 0 bytes, which the loop skips.
	stored, _ := segmentOf(c.mu.streams, key)
	fetching, _ := segmentOf(c.mu.awaited, key)
	c.mu.Unlock()
	for _, g := range [...]chunks.Segment{stored, fetching} {
		// Oldest, the time of the segment's first chunk, tells the stream from an earlier one with the same id.
		if g.Oldest != p.Oldest || p.At.Position >= g.Bytes {
			continue
		}
		if p.Stripe > 0 {
			return c.parities.lend(c.dir.path(key), g, p.Stripe-1)
		}
		return c.answer(key, g, p.At)
	}
	return chunks.Finding{}, errNotReached
}

// answer is like segmentReader.look, but also finds the chunks that only the parity has.
func (c *Copy) answer(key segmentKey, g chunks.Segment, at chunks.Edge) (chunks.Finding, error) {
	found, err := c.reader.look(key, g, at)
	if len(found.Data) > 0 {
		return found, err
	}
	if corrected := c.parities.correct(c.dir.path(key), g, at); corrected != nil {
		return chunks.Finding{Data: corrected}, nil
	}
	return found, err
}

// provesLoss reports whether a read has found wrong bytes, or none. After another error, such as too many open
// files, the chunk may be good.
func provesLoss(err error) bool {
	return errors.Is(err, chunks.ErrChecksum) || errors.Is(err, chunks.ErrShort) || errors.Is(err, errOffset) || errors.Is(err, fs.ErrNotExist)
}

// look answers a probe from a segment's files: with the good chunks from "at" on, or with the gap that begins there.
func (s *segmentReader) look(key segmentKey, g chunks.Segment, at chunks.Edge) (chunks.Finding, error) {
	run, err := s.readAt(key, g, at.Place, chunks.Query{Offset: at.Offset, MaxBytes: repairBytes}, readInto{})
	if !provesLoss(err) { // The read has succeeded, or its error leaves a doubt.
		return chunks.Finding{Data: run.Data}, err
	}
	end := chunks.Edge{Place: chunks.Place{Segment: g.First, Slot: g.Chunks, Position: g.Bytes}, Offset: g.Next}
	gap, err := s.narrow(key, chunks.Gap{From: at, To: end, Time: g.Newest})
	return chunks.Finding{Gap: gap}, err
}

// narrow takes a gap from a lost chunk to the end of its segment, and ends it at the next chunk that may be good. That
// chunk may turn out to be bad too. narrow may read all bytes of the gap.
//
// Suppose that a segment has the chunks 0 to 4, and that chunk 1 is lost:
//
//	state of the files                                            result
//	the segment's file is missing                                 a gap of the chunks 1 to 4
//	the header of 1 is good                                       a gap of chunk 1 (gapByHeader)
//	the headers of 1 and 2 are bad, header and record of 3 good   a gap of the chunks 1 and 2 (gapByIndex)
//	the headers of 1 to 4 are bad                                 a gap of the chunks 1 to 4
//	the header of 1 is bad, that of 2 good, but its record lost   errUnindexed (checkEmpty)
//
// In the last row, chunk 2 may be good. But without its record, its slot is unknown, and so is the gap's end.
func (s *segmentReader) narrow(key segmentKey, rest chunks.Gap) (chunks.Gap, error) {
	path := s.dir.path(key) + segmentSuffix
	f, err := files.Open(s.dir.files, path)
	if errors.Is(err, fs.ErrNotExist) {
		return rest, nil
	}
	if err != nil {
		return chunks.Gap{}, err
	}
	defer f.Close()
	segment := &baddisk.Reader{File: f}
	if gap, known := gapByHeader(segment, rest); known {
		return gap, nil
	}
	gap := s.gapByIndex(key, segment, rest)
	if err := checkEmpty(segment, gap); err != nil {
		return chunks.Gap{}, fmt.Errorf("%s after byte %d: %w", path, rest.From.Position, err)
	}
	return gap, nil
}

// headerAt returns the header at a position of a segment, and the size of its chunk. It returns nil for a bad header.
func headerAt(segment io.ReaderAt, position uint64) (header chunks.Chunk, size uint64) {
	header = make(chunks.Chunk, chunks.HeaderSize)
	n, _ := segment.ReadAt(header, int64(position)) // Size refuses a short header.
	whole, err := chunks.Size(header[:n])
	if err != nil {
		return nil, 0
	}
	return header, uint64(whole)
}

// gapByHeader narrows a gap to its first chunk, if that chunk's header is good.
func gapByHeader(segment io.ReaderAt, gap chunks.Gap) (_ chunks.Gap, known bool) {
	from := gap.From
	header, size := headerAt(segment, from.Position)
	if header == nil || header.First() != from.Offset || from.Position+size > gap.To.Position {
		return gap, false
	}
	to := chunks.Place{Segment: from.Segment, Slot: from.Slot + 1, Position: from.Position + size}
	return chunks.Gap{From: from, To: chunks.Edge{Place: to, Offset: header.Next()}, Time: header.Time()}, true
}

// gapByIndex ends a gap at the next chunk that has a good header, and a good record in the segment's index file. A
// chunk's size is in its header, so after a bad header only the index tells where the later chunks begin. If no such
// chunk is found, the gap stays as it is. gapByIndex ignores errors, because checkEmpty verifies the result.
func (s *segmentReader) gapByIndex(key segmentKey, segment io.ReaderAt, gap chunks.Gap) chunks.Gap {
	index, err := files.Open(s.dir.files, s.dir.path(key)+indexSuffix)
	if err != nil {
		return gap
	}
	defer index.Close()
	first := gap.From.Slot + 1
	records := bufio.NewReader(io.NewSectionReader(index, int64(first*recordSize), int64((gap.To.Slot-first)*recordSize)))
	var r [recordSize]byte
	for slot := first; slot < gap.To.Slot; slot++ {
		if _, err := io.ReadFull(records, r[:]); err != nil {
			break
		}
		record := parseRecord(r)
		// The records of a known gap all point to that gap's beginning, so they name no later chunk.
		if !isIntact(r) || record.position <= gap.From.Position {
			continue
		}
		if header, _ := headerAt(segment, record.position); header != nil && header.Next() == record.next {
			to := chunks.Place{Segment: key.first, Slot: slot, Position: record.position}
			return chunks.Gap{From: gap.From, To: chunks.Edge{Place: to, Offset: header.First()}, Time: header.Time()}
		}
	}
	return gap
}

// checkEmpty makes sure that a gap hides no good chunk. It scans the gap's bytes, and fails if it finds the header
// of any of the gap's chunks after the first.
func checkEmpty(segment io.ReaderAt, gap chunks.Gap) error {
	// The reads overlap by the size of a header, so that each header lies whole in one of them.
	buffer := make([]byte, min(repairBytes, gap.To.Position-gap.From.Position)+chunks.HeaderSize)
	for position := gap.From.Position; position < gap.To.Position; position += repairBytes {
		n, err := segment.ReadAt(buffer[:min(uint64(len(buffer)), gap.To.Position-position)], int64(position))
		if hasHeaderOf(gap, buffer[:n]) {
			return errUnindexed
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hasHeaderOf reports whether data contains the header of one of a gap's chunks after the first.
func hasHeaderOf(gap chunks.Gap, data []byte) bool {
	for {
		at := bytes.IndexByte(data, chunks.Magic)
		if at < 0 {
			return false
		}
		header := chunks.Chunk(data[at:])
		_, err := chunks.Size(header) // Size verifies the header's checksum.
		if err == nil && gap.From.Offset < header.First() && header.First() < gap.To.Offset {
			return true
		}
		data = data[at+1:]
	}
}
