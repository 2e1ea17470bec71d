package log

import (
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Below its group's floor, an entry serves only as a store of bodies. So the state machine may replace its payload by a
// smaller one. The new payload is appended as compaction's copies are, and the old record is then dead.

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

// Shrink replaces the payloads of entries, with one fsync. It skips those that are gone or above the floor. The callback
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
	for i, index := range indexes {
		at, ok := l.locateBelowFloor(id, index)
		if !ok {
			continue
		}
		r, err := m.read(at.file, record{group: id, index: index, offset: int64(at.offset), size: int64(at.size)}, at.place)
		if err == nil {
			r.payload, err = smaller(i, r.payload)
		}
		if err != nil {
			return err
		}
		piece = append(piece, r)
		m.borrowed += int64(len(r.payload))
	}
	if len(piece) == 0 {
		return nil
	}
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
		if m.borrowed < int64(m.log.options.SegmentBytes) || before.Segments == 1 || m.stopping() {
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
