package log

import (
	"encoding/binary"
	"hash/crc32"
	"log/slog"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// The running index is the side index of the newest segment, as far as that segment is synced. With it, Open knows
// which records a damaged part of the segment had, also if their headers are gone. A checksum of each header could
// not tell that, and most damage is as large as a sector.
//
// The writer adds a piece after each fsync of the log, and never syncs the file. So a crash of the process leaves
// it complete. After a power failure it may be short or absent, and damage beyond its end is a hole (holes.go).

// runningIndexName is the file's name in the directory of the side indexes.
const runningIndexName = "newest"

// runningIndex writes the file. Only the writer uses it. The zero value writes nothing.
type runningIndex struct {
	file        files.File
	logger      *slog.Logger
	incarnation uint64

	first     uint64 // the segment that the file describes
	written   int    // how many bytes of the side index's body the file has
	offset    int64  // where the next piece begins
	sum       uint32 // the checksum of the last piece
	piece     []byte
	isFailing bool
}

// openRunningIndex begins the file anew. The log can do without it, so an error is only logged.
func openRunningIndex(o Options, dir string, incarnation uint64) runningIndex {
	f, err := files.Create(o.Files, filepath.Join(dir, runningIndexName), filePerms)
	if err != nil {
		o.Logger.Warn("side index not written", "segment", runningIndexName, "error", err)
		return runningIndex{}
	}
	return runningIndex{file: f, logger: o.Logger, incarnation: incarnation}
}

// runningSeed makes a piece valid only for its own log and segment. So a new segment can overwrite the file in place.
func runningSeed(incarnation, first uint64) uint32 { return placeSeed(first, int64(incarnation)) }

// extend brings the file up to a length of the side index's body. It costs one small write. If that fails, the next
// call repeats it. REQUIRES: the records up to that length are synced.
func (x *runningIndex) extend(side *sideIndex, length int) {
	if x.first != side.first {
		x.first, x.written, x.offset, x.sum = side.first, 0, 0, runningSeed(x.incarnation, side.first)
	}
	if x.file == nil || length <= x.written {
		return
	}
	body := side.body[x.written:length]
	sum := crc32.Update(x.sum, castagnoli, body)
	x.piece = binary.AppendUvarint(x.piece[:0], uint64(len(body)))
	x.piece = binary.LittleEndian.AppendUint32(append(x.piece, body...), sum)
	_, err := x.file.WriteAt(x.piece, x.offset)
	if err != nil && !x.isFailing {
		x.logger.Warn("side index not written", "segment", runningIndexName, "error", err)
	}
	x.isFailing = err != nil
	if err == nil {
		x.written, x.offset, x.sum = length, x.offset+int64(len(x.piece)), sum
	}
}

func (x *runningIndex) close() {
	if x.file != nil {
		_ = x.file.Close() // Nothing relies on the last pieces.
	}
}

// readRunningIndex returns the records that the file lists for a segment.
func readRunningIndex(system files.System, dir string, incarnation, first uint64) []record {
	b, _ := files.ReadFile(system, filepath.Join(dir, runningIndexName)) // An unreadable file lists nothing.
	return decodeRunningIndex(b, runningSeed(incarnation, first))
}

// decodeRunningIndex returns the records of a file's valid pieces.
func decodeRunningIndex(b []byte, sum uint32) (listed []record) {
	var prev record
	for {
		length, n := binary.Uvarint(b)
		if n <= 0 || length == 0 || length > uint64(max(len(b)-n-sideSumSize, 0)) {
			return listed
		}
		body, rest := b[n:][:length], b[n:][length:]
		sum = crc32.Update(sum, castagnoli, body)
		if sum != binary.LittleEndian.Uint32(rest) {
			return listed
		}
		for in := varint.NewReader(body); in.Len() > 0; {
			r := nextSide(&in, prev)
			r.offset = prev.offset + prev.size + int64(prefixLen(r.size))
			if in.Failed() || r.offset+r.size > maxRecord {
				return nil
			}
			listed, prev = append(listed, r), r
		}
		b = rest[sideSumSize:]
	}
}

// start returns the offset of a record's length prefix.
func (r record) start() int { return int(r.offset) - prefixLen(r.size) }

// mendListed mends the records that the running index lists, and returns the offset after them. It ignores an index
// that contradicts a valid record.
func (m *mending) mendListed() (end int) {
	var invalid []record
	for _, want := range m.listed {
		var got record
		if want.start() < len(m.content) {
			got, _ = m.recordAt(want.start())
		}
		got.entryKind = 0 // No side index has it.
		if got == (record{}) {
			invalid = append(invalid, want)
		} else if got != want {
			m.listed = nil
			return 0
		}
		end = int(want.offset + want.size)
	}
	m.content = append(m.content, make([]byte, max(end-len(m.content), 0))...)
	for _, r := range invalid { // These come first, because a check record may confirm the correction of an entry.
		if !r.isEntry() {
			m.restore(r)
			m.restored++
		}
	}
	for _, r := range invalid {
		switch {
		case !r.isEntry():
		case m.repairAt(r.start()):
			m.corrected++
		default:
			m.damaged++
		}
	}
	m.valid = uint64(len(m.listed))
	return end
}

// restore writes a record that has no entry, and so is described completely by a side index.
func (m *mending) restore(r record) {
	binary.PutUvarint(m.content[r.start():], uint64(r.size))
	b := m.content[r.offset:][:r.size]
	clear(b)
	copy(b, appendHeader(nil, r))
	if r.kind == kindHardState {
		binary.LittleEndian.PutUint64(b[headerSize:], r.vote)
	}
	seal(b, nil, m.first, r.offset)
}

// sideIndex lists the mended segment's records, with the damaged entries.
func (m *mending) sideIndex() *sideIndex {
	side := &sideIndex{first: m.first}
	for _, r := range m.listed {
		side.add(r)
	}
	for at := int(side.end); at < len(m.content); {
		r, next := m.recordAt(at)
		if next == 0 {
			panic("log: a mended segment has an invalid record that no index lists")
		}
		side.add(r)
		at = next
	}
	return side
}

// sealDamaged gives a mended segment a side index, so that Open no longer reads it. Its damaged entries are then like
// those of any sealed segment: see damage.go. After a crash between the steps, the running index is still there.
func (r *recovery) sealDamaged(m *mending) error {
	side := m.sideIndex()
	if m.isNewest {
		if err := r.begin(side.first + side.count); err != nil {
			return err
		}
	}
	if err := side.save(r.files, r.indexDir()); err != nil {
		return err
	}
	return r.files.SyncDirectory(r.indexDir())
}
