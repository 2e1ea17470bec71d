package log

import (
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Below its group's floor, an entry serves only as a store of bodies. So the state machine may replace its payload by a
// smaller one. The new payload is appended as compaction's copies are, and the old record is then dead.

// ErrNoRoom is returned by Shrink if the disk is nearly full. The log goes on, and the call may be repeated.
var ErrNoRoom = errors.New("log: the disk has no room for copies")

// freeSegments is how many segments stay free, for the compaction that follows, for new files, and for acks.
const freeSegments = 4

// hasRoomFor reports whether the log may write bytes that it could do without. A failed write would stop it.
func (l *Log) hasRoomFor(bytes int64) bool {
	return l.hasFree(bytes + freeSegments*int64(l.options.SegmentBytes))
}

// hasFree also asks for the inodes of some new segments.
func (l *Log) hasFree(bytes int64) bool {
	volume, _ := l.files.Volume(l.mu.dir) // After a failure, no limit of inodes is known.
	free, err := l.FreeSpace()
	return (err != nil || free >= bytes) && volume.HasInodes(freeSegments)
}

// ShrinkableSize returns the size of an entry's payload, or 0 if the entry is gone or above the floor.
func (l *Log) ShrinkableSize(id entry.GroupID, index uint64) int {
	at, ok := l.locateBelowFloor(id, index)
	if !ok {
		return 0
	}
	return int(at.size) - headerSize
}

func (l *Log) locateBelowFloor(id entry.GroupID, index uint64) (located, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	at, err := l.locateLocked(id, index)
	return at, err == nil && index <= l.mu.groups[id].floor.Index
}

// Shrink replaces the payloads of entries, with one fsync. It skips those that are gone, damaged or above the floor. The callback
// gets the position of an entry in the list, and its present payload. Appends wait for the new payloads, and compaction
// also for the old ones, so pass few at a time. After a crash, each entry has one of its two payloads.
//
// The log grows at first. If the disk is short of space, Shrink also compacts until that space is back.
func (l *Log) Shrink(id entry.GroupID, indexes []uint64, isShortOfSpace bool, smaller func(i int, payload []byte) ([]byte, error)) error {
	m := l.compactor
	m.compacting.Lock()
	defer m.compacting.Unlock()
	defer m.trigger()
	var piece []liveRecord
	var bytes int64
	for i, index := range indexes {
		at, ok := l.locateBelowFloor(id, index)
		if !ok {
			continue
		}
		r, err := m.read(at.file, record{group: id, index: index, offset: int64(at.offset), size: int64(at.size)}, at.place)
		if errors.Is(err, ErrDamaged) {
			l.options.Logger.Error("a damaged entry stays as it is", "err", err)
			continue
		}
		if err == nil {
			r.payload, err = smaller(i, r.payload)
		}
		if err != nil {
			return err
		}
		piece = append(piece, r)
		bytes += int64(len(r.payload))
	}
	if len(piece) == 0 {
		return nil
	}
	if !l.hasRoomFor(bytes) {
		return ErrNoRoom
	}
	m.borrowed += bytes
	if err := l.writer.do(&task{rewritten: piece}); err != nil || !isShortOfSpace {
		m.borrowed = 0
		return err
	}
	return m.repay()
}

// repay compacts each segment at most once, until Shrink has added less than one. REQUIRES: compacting held.
func (m *compactor) repay() error {
	for range m.log.Stats().Segments {
		before := m.log.Stats()
		if m.borrowed < int64(m.log.options.SegmentBytes) || before.Segments == 1 || m.stopping() || !m.log.hasRoomFor(0) {
			return nil
		}
		if err := errors.Join(m.compactOldestLocked(), m.log.spares.trim(m.log.files, 0)); err != nil {
			return err
		}
		m.borrowed -= before.DiskBytes - m.log.Stats().DiskBytes
	}
	m.borrowed = 0
	return nil
}
