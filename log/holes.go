package log

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
)

// This file mends a segment that Open must read, because it has no side index. The running index usually lists its
// records (running_index.go). Any other damage that parity.go and correct.go can't undo is a hole: nobody knows which
// records it had. Only a log with Options.Alone accepts a hole:
//
//  1. Open copies the segment to the directory "damaged", and lists the hole in the file "holes".
//  2. It replaces the segment by one with void records in the hole. All other records keep their places.
//  3. While the file "holes" exists, entries may be missing. The owner writes checkpoints that do without them.
//  4. The owner calls ForgetHoles.

const holesName = "holes"

// Hole is a part of a segment whose records are lost.
type Hole struct {
	Kept          string // the name of the damaged segment's copy in Log.DamagedDirectory
	Offset, Bytes int64
}

// Holes returns the holes that this or an earlier Open has found, until ForgetHoles is called.
func (l *Log) Holes() []Hole {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.holes
}

// ForgetHoles makes the next Open demand a complete log again. REQUIRES: no group lacks an entry above its floor.
func (l *Log) ForgetHoles() error {
	l.compactor.compacting.Lock()
	defer l.compactor.compacting.Unlock()
	oldest, _ := l.compactor.oldest()
	if err := l.writer.do(&task{front: oldest}); err != nil { // A hole may have had the last record of that kind.
		return err
	}
	if err := l.files.Remove(filepath.Join(l.dir, holesName)); err != nil {
		return err
	}
	l.mu.Lock()
	l.mu.holes = nil
	l.mu.Unlock()
	return l.files.SyncDirectory(l.dir)
}

func (r *recovery) loadHoles() error {
	path := filepath.Join(r.dir, holesName)
	b, err := files.ReadFile(r.files, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if !r.alone { // The holes may have taken the log's end, or a vote. No other check would notice that.
		return &DamagedError{File: path, Reason: "an earlier run has found that records are lost"}
	}
	if err := json.Unmarshal(b, &r.holes); err != nil {
		return &DamagedError{File: path, Reason: err.Error()}
	}
	return nil
}

// holesExplainGaps reports whether the holes are large enough for all missing entries. A lost checkpoint leaves more.
func (r *recovery) holesExplainGaps() bool {
	var room, missing uint64
	for _, h := range r.holes {
		room += uint64(h.Bytes / syncedBytes)
	}
	for _, g := range r.catalog.groups {
		for i := g.floor.Index + 1; i <= max(g.last, g.hard.Commit) && missing <= room; i++ {
			if g.places.find(i) == nil {
				missing++
			}
		}
	}
	return missing <= room
}

// mend rewrites the segment whose loading has failed. It returns nil if the log should be loaded again.
func (r *recovery) mend(failure error) error {
	if !r.mends || len(r.catalog.segments) == 0 {
		return failure
	}
	s := r.catalog.tail()
	damage, isDamage := errors.AsType[*DamagedError](failure)
	isInSegment := (isDamage && damage.File == s.path) || baddisk.IsUnreadable(failure)
	if !isInSegment || slices.Contains(r.mended, s.first) {
		return failure
	}
	r.mended = append(r.mended, s.first)
	m, err := r.readForMending(s)
	if err != nil {
		return errors.Join(failure, err)
	}
	original := bytes.Clone(m.content)
	ok := m.mend()
	if !ok || (len(m.holes) > 0 && !r.alone) {
		return failure
	}
	if err := r.keepHoles(m, original); err != nil {
		return errors.Join(failure, err)
	}
	r.logger.Warn("mended a segment of the log: check the disk", "damage", failure, "corrected records", m.corrected,
		"restored records", m.restored, "damaged entries", m.damaged, "holes", len(m.holes))
	path := filepath.Join(r.catalog.dir, rewrittenName)
	if err := writeSynced(r.files, path, m.content); err != nil {
		return errors.Join(failure, err)
	}
	if err := r.files.Rename(path, s.path); err != nil {
		return errors.Join(failure, err)
	}
	if err := r.files.SyncDirectory(r.catalog.dir); err != nil || m.damaged == 0 {
		return err
	}
	return r.sealDamaged(m)
}

func (r *recovery) readForMending(s *segment) (*mending, error) {
	firsts, err := listSegments(r.files, r.catalog.dir)
	if err != nil {
		return nil, err
	}
	m := &mending{end: r.syncedEnd, isNewest: true}
	if next := slices.Index(firsts, s.first) + 1; next < len(firsts) {
		m.end, m.isNewest = firsts[next], false
	}
	m.listed = readRunningIndex(r.files, r.indexDir(), r.incarnation, s.first)
	m.segmentImage, err = readImage(r.files, s)
	m.byParity = r.restoredSegment(m.segmentImage)
	return m, err
}

// keepHoles stores a damaged segment's bytes, and adds its holes to the file that lists them.
func (r *recovery) keepHoles(m *mending, original []byte) error {
	if len(m.holes) == 0 {
		return nil
	}
	name := fmt.Sprintf("segment-%d-%08x", m.first, crc32.Checksum(original, castagnoli))
	if _, err := keepDamaged(r.files, r.dir, name, original); err != nil {
		return err
	}
	for _, h := range m.holes {
		if found := (Hole{name, int64(h.from), int64(h.to - h.from)}); !slices.Contains(r.holes, found) {
			r.holes = append(r.holes, found)
		}
	}
	b, err := json.Marshal(r.holes)
	if err != nil {
		return err
	}
	return writeAtomically(r.files, filepath.Join(r.dir, holesName), b)
}

// mending turns the bytes of a damaged segment into valid records, except for listed entries. It does no I/O.
type mending struct {
	segmentImage
	end      uint64 // the sequence after the segment's last record; for the newest segment a lower bound
	isNewest bool
	listed   []record     // the first records, from the running index
	byParity segmentImage // the content with the sectors that the parity restores

	valid     uint64 // the number of valid or listed records so far
	corrected int
	restored  int // listed records without an entry that were written again
	damaged   int // listed entries that stay invalid
	holes     []span
}

// span is a range of a segment's bytes, with the number of void records that will fill it.
type span struct{ from, to, records int }

// mend reports whether it has changed something for the better. A segment without any valid record is no case for it.
func (m *mending) mend() bool {
	m.content = append(m.content, make([]byte, max(len(m.byParity.content)-len(m.content), 0))...)
	at := m.mendListed()
	for at < len(m.content) {
		if _, next := m.recordAt(at); next > 0 {
			m.valid++
			at = next
			continue
		}
		if m.repairAt(at) {
			m.corrected++
			continue
		}
		next := m.nextRecord(at)
		if next == 0 || m.isTorn(next) {
			break
		}
		m.holes = append(m.holes, span{at, next, fewestVoids(next - at)})
		at = next
	}
	m.content = m.content[:at]
	if m.valid == 0 || (!m.isNewest && m.sequence() > m.end) {
		return false
	}
	m.fillHoles()
	return m.corrected+m.restored+m.damaged > 0 || len(m.holes) > 0 || m.wasUnreadable
}

// repairAt makes the invalid record at an offset valid, if the parity has it or only a bit has flipped.
func (m *mending) repairAt(at int) bool {
	if at < len(m.byParity.content) {
		if _, next := m.byParity.recordAt(at); next > 0 {
			copy(m.content[at:next], m.byParity.content[at:next])
			return true
		}
	}
	return m.correctAt(at)
}

// sequence returns the lowest sequence number that the next record can have.
func (m *mending) sequence() uint64 {
	n := m.first + m.valid
	for _, h := range m.holes {
		n += uint64(h.records)
	}
	return n
}

// nextRecord returns the offset of the first valid record after an invalid one, or 0.
func (m *mending) nextRecord(invalid int) int {
	for at := invalid + syncedBytes; at < len(m.content); at++ {
		if _, next := m.recordAt(at); next > 0 {
			return at
		}
	}
	return 0
}

// isTorn reports whether the invalid bytes before the record at an offset may never have been synced: see doc.go.
func (m *mending) isTorn(at int) bool {
	if !m.isNewest || m.sequence() < m.end {
		return false
	}
	for at > 0 && at < len(m.content) {
		r, next := m.recordAt(at)
		if r.kind == kindSynced && next > 0 {
			return false
		}
		if next == 0 {
			next = m.nextRecord(at)
		}
		at = next
	}
	return true
}

// fillHoles writes so many void records that the segment reaches its end. The rest of them make a hole at that end.
func (m *mending) fillHoles() {
	lacking := int(m.end - min(m.sequence(), m.end))
	for k := range m.holes {
		h := &m.holes[k]
		more := min(lacking, (h.to-h.from)/syncedBytes-h.records)
		h.records += more
		lacking -= more
	}
	if lacking > 0 {
		from := len(m.content)
		m.content = append(m.content, make([]byte, lacking*syncedBytes)...)
		m.holes = append(m.holes, span{from, len(m.content), lacking})
	}
	for _, h := range m.holes {
		for at := h.from; h.records > 0; h.records-- {
			length := syncedBytes
			if h.records == 1 {
				length = h.to - at
			} else if h.records == 2 && fewestVoids(h.to-at-length) > 1 {
				length++
			}
			m.writeVoid(at, length)
			at += length
		}
	}
}

// sizeFor returns the size of the record that has the given length with its prefix. A few lengths have none, because
// the prefix grows there. The result is then 0.
func sizeFor(length int) int64 {
	for prefix := 1; prefix <= binary.MaxVarintLen32; prefix++ {
		if size := int64(length - prefix); prefixLen(size) == prefix {
			return size
		}
	}
	return 0
}

// fewestVoids returns how many records it takes to fill a length exactly.
func fewestVoids(length int) int {
	if sizeFor(length) == 0 {
		return 2
	}
	return 1
}

func (m *mending) writeVoid(at, length int) {
	size := sizeFor(length)
	m.restore(record{kind: kindVoid, offset: int64(at + prefixLen(size)), size: size})
}
