package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// sideIndex lists the records of one sealed segment without their payloads, so that Open does not
// have to read the segment. The index is built while the segment is written, and takes about 3 bytes
// per record. doc.go describes its format.
type sideIndex struct {
	first uint64 // sequence number of the segment's first record
	count uint64
	end   int64 // size of the segment
	body  []byte
	prev  record // the previous record; the next one is encoded as a difference from it
}

const (
	sideMagic      = "MQIDX\x00\x00\x01"
	sideHeaderSize = len(sideMagic) + 8 + 8 + 8
	sideSumSize    = 4

	sideKindMask  = 0x07
	sideSameGroup = 0x08
	sideNextIndex = 0x10
	sideSameTerm  = 0x20
)

var errSideIndex = errors.New("log: malformed side index")

func (x *sideIndex) reset(first uint64) {
	*x = sideIndex{first: first, body: x.body[:0]}
}

// add appends a record. The record's offset is not stored: it follows from the sizes of the earlier
// records.
func (x *sideIndex) add(r record) {
	tag := byte(r.kind)
	if r.group == x.prev.group {
		tag |= sideSameGroup
	}
	if r.index == x.prev.index+1 {
		tag |= sideNextIndex
	}
	if r.term == x.prev.term {
		tag |= sideSameTerm
	}
	x.body = append(x.body, tag)
	if tag&sideSameGroup == 0 {
		x.body = binary.AppendUvarint(x.body, uint64(r.group))
	}
	if tag&sideNextIndex == 0 {
		x.body = binary.AppendUvarint(x.body, r.index)
	}
	if tag&sideSameTerm == 0 {
		x.body = binary.AppendUvarint(x.body, r.term)
	}
	if r.kind == kindHardState {
		x.body = binary.AppendUvarint(x.body, r.vote)
	} else {
		x.body = binary.AppendUvarint(x.body, uint64(r.size-headerSize))
	}
	x.prev = r
	x.count++
	x.end += framed(r.size)
}

// each calls fn for every record in order, until fn returns false.
func (x *sideIndex) each(fn func(record) bool) error {
	in, prev, end := varint.NewReader(x.body), record{}, int64(0)
	for n := uint64(0); n < x.count; n++ {
		r := nextSide(&in, prev)
		if in.Failed() || r.size > maxRecord || end > maxRecord {
			return fmt.Errorf("%w: record %d of %d", errSideIndex, n, x.count)
		}
		r.offset = end + int64(prefixLen(r.size))
		end += framed(r.size)
		prev = r
		if !fn(r) {
			return nil
		}
	}
	if in.Len() != 0 || end != x.end {
		return fmt.Errorf("%w: %d bytes left over; the records end at offset %d in a segment of %d bytes", errSideIndex, in.Len(), end, x.end)
	}
	return nil
}

// nextSide decodes one record, except for its offset.
func nextSide(in *varint.Reader, prev record) record {
	tag := in.Byte()
	r := record{kind: kind(tag & sideKindMask), group: prev.group, index: prev.index + 1, term: prev.term}
	if r.kind < kindEntry || tag > sideKindMask|sideSameGroup|sideNextIndex|sideSameTerm {
		in.Fail("tag")
	}
	if tag&sideSameGroup == 0 {
		r.group = entry.GroupID(in.AtMost(math.MaxUint32))
	}
	if tag&sideNextIndex == 0 {
		r.index = in.Uvarint()
	}
	if tag&sideSameTerm == 0 {
		r.term = in.Uvarint()
	}
	switch r.kind {
	case kindHardState:
		r.vote, r.size = in.Uvarint(), headerSize+voteSize
	case kindSynced, kindFront:
		r.size = headerSize + int64(in.AtMost(0))
	default:
		r.size = headerSize + int64(in.AtMost(maxRecord))
	}
	return r
}

// encode returns the file's bytes.
func (x *sideIndex) encode() []byte {
	b := make([]byte, 0, sideHeaderSize+len(x.body)+sideSumSize)
	b = append(b, sideMagic...)
	b = binary.LittleEndian.AppendUint64(b, x.first)
	b = binary.LittleEndian.AppendUint64(b, x.count)
	b = binary.LittleEndian.AppendUint64(b, uint64(x.end))
	b = append(b, x.body...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeSideIndex verifies a file's header and checksum. The result shares b's memory.
func decodeSideIndex(b []byte) (*sideIndex, error) {
	if len(b) < sideHeaderSize+sideSumSize || string(b[:len(sideMagic)]) != sideMagic {
		return nil, fmt.Errorf("%w: no header", errSideIndex)
	}
	b, sum := b[:len(b)-sideSumSize], binary.LittleEndian.Uint32(b[len(b)-sideSumSize:])
	if crc32.Checksum(b, castagnoli) != sum {
		return nil, fmt.Errorf("%w: %w", errSideIndex, errChecksum)
	}
	f := b[len(sideMagic):]
	x := &sideIndex{
		first: binary.LittleEndian.Uint64(f),
		count: binary.LittleEndian.Uint64(f[8:]),
		end:   int64(binary.LittleEndian.Uint64(f[16:])),
		body:  b[sideHeaderSize:],
	}
	if x.end < 0 || x.count > uint64(len(x.body)) {
		return nil, fmt.Errorf("%w: %d records in %d bytes", errSideIndex, x.count, len(x.body))
	}
	return x, nil
}

func sideIndexPath(dir string, first uint64) string {
	return filepath.Join(dir, segmentName(first))
}

// loadSideIndex reads a segment's side index. It returns nil if the index is missing or damaged, or
// was written for a segment with a different name or size.
func loadSideIndex(system files.System, dir string, first uint64, size int64) (*sideIndex, error) {
	b, err := files.ReadFile(system, sideIndexPath(dir, first))
	if errors.Is(err, fs.ErrNotExist) || baddisk.IsUnreadable(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	x, err := decodeSideIndex(b)
	if err != nil || x.first != first || x.end != size {
		return nil, nil // The caller then scans the segment, which reveals any real damage.
	}
	if err := x.each(func(record) bool { return true }); err != nil {
		return nil, nil
	}
	return x, nil
}

// save writes the side index's file. It needs no atomic rename, because a torn file fails its checksum
// and is built again. The file is synced: if a power failure lost the side indexes, the next Open
// would have to read gigabytes of segments.
func (x *sideIndex) save(system files.System, dir string) error {
	return writeSynced(system, sideIndexPath(dir, x.first), x.encode())
}
