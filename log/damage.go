package log

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file handles a damaged entry of an open log. The log reports it to Options.OnDamage. The owner then calls Replace
// with another broker's copy, Correct or Merge. If all fail, it calls SetAside, and then releases the entry, or replaces it
// by a thin one with what Remains has. holes.go handles the damage that Open finds.

// damagedName is the directory that keeps damaged bytes. The log never reads or removes them.
const damagedName = "damaged"

// DamagedDirectory returns the directory in which the log keeps damaged bytes. It exists only once there are some.
func (l *Log) DamagedDirectory() string { return filepath.Join(l.dir, damagedName) }

// noteDamage reports an entry to Options.OnDamage if its read has found damage. It returns the read's error.
func (l *Log) noteDamage(id entry.GroupID, index uint64, err error) error {
	if l.options.OnDamage != nil && errors.Is(err, ErrDamaged) {
		l.options.OnDamage(id, index)
	}
	return err
}

// Has reports whether the log has a place for an entry. The entry may be damaged.
func (l *Log) Has(id entry.GroupID, index uint64) bool {
	_, err := l.locate(id, index)
	return err == nil
}

// IsCommitted reports whether the log knows that its entry at an index is final.
func (l *Log) IsCommitted(id entry.GroupID, index uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	g := l.mu.groups[id]
	return g != nil && (index <= g.committed() || (g.places.find(index) == nil && g.refilled.find(index) != nil))
}

// suspect is an entry's record as the disk has it now. Unreadable sectors are zeros.
type suspect struct {
	at      located
	bytes   []byte
	isWhole bool  // the disk has supplied all bytes
	damage  error // nil if the record is intact
}

// examine reads an entry's record again. REQUIRES: compacting held, so that the record stays in its place.
func (l *Log) examine(id entry.GroupID, index uint64) (s suspect, err error) {
	if s.at, err = l.locate(id, index); err != nil {
		return suspect{}, err
	}
	if s.bytes, s.isWhole, err = readAround(l.files, s.at.file.path, int64(s.at.offset), int64(s.at.size)); err != nil {
		return suspect{}, err
	}
	s.bytes = append(s.bytes, make([]byte, int(s.at.size)-len(s.bytes))...)
	_, _, s.damage = verify(s.bytes, id, index, s.at)
	if s.damage == nil && !s.isWhole {
		s.damage = &DamagedError{File: s.at.file.path, Offset: int64(s.at.offset), Reason: "a sector is unreadable"}
	}
	return s, nil
}

// Correct restores an entry's record from the parity, or undoes a single flipped bit in it. It returns nil if the entry
// can be read afterwards, and a *DamagedError if the damage is too large for both: see parity.go and correct.go.
func (l *Log) Correct(id entry.GroupID, index uint64) error {
	defer l.compactor.trigger()
	l.compactor.compacting.Lock()
	defer l.compactor.compacting.Unlock()
	l.compactor.stuck = place{} // The entry may stay in its place, so compaction must look again.
	s, err := l.examine(id, index)
	if err != nil || s.damage == nil {
		return err
	}
	corrected, err := l.guess(id, index, s.at)
	if err != nil {
		return err
	}
	r, payload, err := verify(corrected, id, index, s.at)
	if err != nil {
		return s.damage
	}
	l.options.Logger.Warn("corrected damage in the log: check the disk", "damage", s.damage)
	if !s.isWhole { // Only a new place helps.
		return l.rewrite(liveRecord{record: r, from: s.at.place, payload: payload})
	}
	return patchFile(l.files, s.at.file.path, int64(s.at.offset), s.bytes, corrected)
}

// guess returns a damaged record's bytes as far as it can correct them. They are right if their checksum is.
func (l *Log) guess(id entry.GroupID, index uint64, at located) ([]byte, error) {
	stripes, offset, err := l.restore(at)
	if err != nil {
		return nil, err
	}
	b := stripes.Bytes[offset:][:at.size]
	if _, _, err := verify(b, id, index, at); err == nil || !guessRecord(b, at.file.first, int64(at.offset)) {
		return b, nil
	}
	image, err := readImage(l.files, at.file)
	if err != nil || !image.accept(b, int(at.offset)) {
		return nil, err
	}
	return b, nil
}

// patchFile durably changes the bytes at an offset of a file. It leaves out those at both ends that are right already.
func patchFile(system files.System, path string, offset int64, wrong, right []byte) error {
	from, to := 0, len(right)
	for from < to && wrong[from] == right[from] {
		from++
	}
	for from < to && wrong[to-1] == right[to-1] {
		to--
	}
	f, err := system.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(right[from:to], offset+int64(from)); err == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close())
}

// Replace stores a good copy of a damaged entry.
// REQUIRES: the entry is committed, or has the same term. It is thin only at or below the floor.
func (l *Log) Replace(id entry.GroupID, e Entry) error {
	if err := checkEntry(id, &e); err != nil {
		return err
	}
	defer l.compactor.trigger()
	l.compactor.compacting.Lock()
	defer l.compactor.compacting.Unlock()
	s, err := l.examine(id, e.Index)
	if err != nil || s.damage == nil {
		return err
	}
	// A new leader may have overwritten an uncommitted entry since the caller looked.
	if term, err := l.Term(id, e.Index); err == nil && term != e.Term {
		return s.damage
	}
	l.options.Logger.Warn("replaced a damaged entry of the log: check the disk", "damage", s.damage)
	r := record{entryKind: e.Kind, group: id, term: e.Term, index: e.Index}
	return l.rewrite(liveRecord{record: r, from: s.at.place, payload: e.Payload})
}

// rewrite appends an entry again, and seals the damaged record's segment. REQUIRES: compacting held.
func (l *Log) rewrite(r liveRecord) error {
	return l.writer.do(&task{rewritten: []liveRecord{r}, seals: l.isNewest(r.from)})
}

func (l *Log) isNewest(p place) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.tail().id == p.segment
}

// SetAside copies a damaged entry's record to DamagedDirectory, and returns the copy's path. It returns "" if the entry
// can be read after all. The entry stays in the log until it is released.
func (l *Log) SetAside(id entry.GroupID, index uint64) (path string, err error) {
	l.compactor.compacting.Lock()
	defer l.compactor.compacting.Unlock()
	s, err := l.examine(id, index)
	if err != nil || s.damage == nil {
		return "", err
	}
	if l.isNewest(s.at.place) {
		if err := l.writer.do(&task{seals: true}); err != nil {
			return "", err
		}
	}
	name := fmt.Sprintf("group-%d-entry-%d-in-%d", id, index, s.at.file.first) // A replaced entry can be damaged again.
	_, absent := l.files.Stat(filepath.Join(l.DamagedDirectory(), name))
	path, err = keepDamaged(l.files, l.dir, name, s.bytes)
	if err != nil {
		return "", err
	}
	// The disk has just stored a file. So a read that still fails is no passing fault of the whole device.
	if s, err = l.examine(id, index); err == nil && s.damage != nil {
		return path, nil
	}
	if absent == nil { // The file names the loss that an earlier call has found.
		return "", err
	}
	return "", errors.Join(err, l.files.Remove(path))
}

// keepDamaged stores damaged bytes below a log's directory, unless a file has that name already.
func keepDamaged(system files.System, dir, name string, b []byte) (path string, err error) {
	path = filepath.Join(dir, damagedName, name)
	if _, err := system.Stat(path); err == nil {
		return path, nil
	}
	if err := system.MkdirAll(filepath.Dir(path), dirPerms); err != nil {
		return "", err
	}
	if err := system.SyncDirectory(dir); err != nil {
		return "", err
	}
	return path, writeAtomically(system, path, b)
}

// Seal ends the newest segment, if it has entries and the disk has room. Call it before Close. The next Open then
// learns the segment's records from its side index, which is durable, unlike the running index.
func (l *Log) Seal() error {
	l.mu.RLock()
	hasEntries := l.mu.tail().live > 0
	l.mu.RUnlock()
	if !hasEntries || !l.hasRoomFor(0) {
		return nil
	}
	return l.writer.do(&task{seals: true})
}
