package log

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// kind is a record's kind. doc.go describes the kinds.
type kind uint8

const (
	kindEntry     kind = 1 // a raft entry; it discards the group's previously written entries with the same or a higher index
	kindRewritten kind = 2 // an entry that compaction copied to a new place; `log inspect` prints "moved"
	kindHardState kind = 3 // raft's hard state; the term and commit index are in the header, and the vote is the 8-byte payload
	kindSynced    kind = 4 // states that all earlier records were synced before this one was written
	kindFront     kind = 5 // marks where the log begins: the index field holds a segment's sequence number, and all earlier segments are dropped
	kindRefill    kind = 6 // an entry for a future checkpoint; the entry becomes part of the group's log once a checkpoint covers its index
	kindVoid      kind = 7 // fills the place of lost records: see holes.go
)

func (k kind) String() string {
	switch k {
	case kindEntry:
		return "entry"
	case kindRewritten:
		return "moved"
	case kindHardState:
		return "hardstate"
	case kindSynced:
		return "synced"
	case kindFront:
		return "front"
	case kindRefill:
		return "refill"
	case kindVoid:
		return "void"
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

const (
	headerSize = 4 + 1 + 4 + 8 + 8
	voteSize   = 8
	// maxRecord ensures that a record's size fits into the 32-bit field place.size.
	maxRecord = math.MaxUint32
	// maxEntryKind is the highest Entry.Kind. The entry's kind shares a byte with the record's kind.
	// In records written before Entry.Kind existed, the entry's kind is 0.
	maxEntryKind   = 0x0f
	recordKindMask = 0x0f
	entryKindShift = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// record holds a record's header and location, without its payload.
type record struct {
	kind      kind
	entryKind uint8 // Entry.Kind; it is not stored in side index files
	group     entry.GroupID
	term      uint64
	index     uint64
	vote      uint64 // set for a hard state
	offset    int64  // offset in the segment, after the length prefix
	size      int64  // bytes of header and payload
}

// isEntry reports whether r has an entry as its payload.
func (r record) isEntry() bool {
	return r.kind == kindEntry || r.kind == kindRewritten || r.kind == kindRefill
}

// framed returns how many bytes a record of this size takes in a segment, including
// tidwall/wal's length prefix.
func framed(size int64) int64 { return size + int64(prefixLen(size)) }

// prefixLen returns the length of the uvarint before a record of this size.
func prefixLen(size int64) int {
	n := 1
	for ; size >= 0x80; size >>= 7 {
		n++
	}
	return n
}

// placeSeed returns the initial value of a record's CRC. This value makes the checksum cover the
// record's place (segment and offset), although the record does not store its place. So a record is
// valid only where it was written. Old records in a reused file are invalid. If a message body happens
// to contain a log file, the records in that body are invalid too. The mixing function comes from
// splitmix64.
func placeSeed(segment uint64, offset int64) uint32 {
	x := segment*0x9e3779b97f4a7c15 + uint64(offset)
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return uint32(x ^ x>>31)
}

// appendHeader appends r's header with a zero checksum. The function seal fills in the checksum later.
func appendHeader(dst []byte, r record) []byte {
	dst = append(dst, 0, 0, 0, 0, byte(r.kind)|r.entryKind<<entryKindShift)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(r.group))
	dst = binary.LittleEndian.AppendUint64(dst, r.term)
	return binary.LittleEndian.AppendUint64(dst, r.index)
}

// seal computes the checksum of a record at the given place, and stores it in b. The record consists of
// b and rest.
func seal(b, rest []byte, segment uint64, offset int64) {
	sum := crc32.Update(placeSeed(segment, offset), castagnoli, b[4:])
	binary.LittleEndian.PutUint32(b, crc32.Update(sum, castagnoli, rest))
}

// parseHeader decodes a header and validates it, except for the checksum.
func parseHeader(b []byte, size int64) (r record, sum uint32, err error) {
	if size < headerSize || len(b) < headerSize {
		return record{}, 0, fmt.Errorf("record of %d bytes is shorter than a header", size)
	}
	r = record{
		kind:      kind(b[4] & recordKindMask),
		entryKind: b[4] >> entryKindShift,
		group:     entry.GroupID(binary.LittleEndian.Uint32(b[5:])),
		term:      binary.LittleEndian.Uint64(b[9:]),
		index:     binary.LittleEndian.Uint64(b[17:]),
		size:      size,
	}
	if r.entryKind != 0 && !r.isEntry() {
		return record{}, 0, fmt.Errorf("%v record has an entry kind but no entry", r.kind)
	}
	payload := size - headerSize
	switch r.kind {
	case kindEntry, kindRewritten, kindRefill, kindVoid:
	case kindHardState:
		if payload != voteSize {
			return record{}, 0, fmt.Errorf("hard state with %d bytes of payload", payload)
		}
	case kindSynced, kindFront:
		if payload != 0 {
			return record{}, 0, fmt.Errorf("%v record with %d bytes of payload", r.kind, payload)
		}
	default:
		return record{}, 0, fmt.Errorf("unknown record kind %d", b[4])
	}
	return r, binary.LittleEndian.Uint32(b), nil
}

// parseRecord decodes and verifies a whole record at its place. The payload shares b's
// memory.
func parseRecord(b []byte, segment uint64, offset int64) (record, []byte, error) {
	r, sum, err := parseHeader(b, int64(len(b)))
	if err != nil {
		return record{}, nil, err
	}
	if crc32.Update(placeSeed(segment, offset), castagnoli, b[4:]) != sum {
		return record{}, nil, errChecksum
	}
	if r.kind == kindHardState {
		r.vote = binary.LittleEndian.Uint64(b[headerSize:])
	}
	r.offset = offset
	return r, b[headerSize:], nil
}
