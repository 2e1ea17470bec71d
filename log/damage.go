package log

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file handles a damaged entry of an open log. The log reports it to Options.OnDamage. The owner then calls Replace
// with another broker's copy, or Correct. If both fail, it calls SetAside, and releases the entry. holes.go handles the
// damage that Open finds.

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
	at     located
	bytes  []byte
	damage error // nil if the record is intact
}

// examine reads an entry's record again. REQUIRES: compacting held, so that the record stays in its place.
func (l *Log) examine(id entry.GroupID, index uint64) (suspect, error) {
	at, err := l.locate(id, index)
	if err != nil {
		return suspect{}, err
	}
	f, err := files.Open(l.files, at.file.path)
	if err != nil {
		return suspect{}, err
	}
	defer func() { _ = f.Close() }() // read-only
	s := suspect{at: at, bytes: make([]byte, at.size)}
	in := baddisk.Reader{File: f}
	if _, err := in.ReadAt(s.bytes, int64(at.offset)); err != nil && !errors.Is(err, io.EOF) {
		return suspect{}, err
	}
	_, _, s.damage = verify(s.bytes, id, index, at)
	if s.damage == nil && in.Unreadable > 0 {
		s.damage = &DamagedError{File: at.file.path, Offset: int64(at.offset), Reason: "a sector is unreadable"}
	}
	return s, nil
}

// Correct undoes a single flipped bit in an entry's record. It returns nil if the entry can be read afterwards, and a
// *DamagedError if the damage is larger, or if nothing confirms the correction: see correct.go.
func (l *Log) Correct(id entry.GroupID, index uint64) error {
	defer l.compactor.trigger()
	l.compactor.compacting.Lock()
	defer l.compactor.compacting.Unlock()
	l.compactor.stuck = place{} // The entry may stay in its place, so compaction must look again.
	s, err := l.examine(id, index)
	if err != nil || s.damage == nil {
		return err
	}
	corrected := bytes.Clone(s.bytes)
	guessRecord(corrected, s.at.file.first, int64(s.at.offset))
	r, payload, err := verify(corrected, id, index, s.at)
	if err != nil {
		return s.damage
	}
	image, err := readImage(l.files, s.at.file)
	if err != nil {
		return err
	}
	if !image.accept(corrected, int(s.at.offset)) {
		return s.damage
	}
	l.options.Logger.Warn("corrected a flipped bit in the log: check the disk", "damage", s.damage)
	for k := range corrected {
		if corrected[k] != s.bytes[k] {
			return patchFile(l.files, s.at.file.path, int64(s.at.offset)+int64(k), corrected[k])
		}
	}
	// The bytes are right, so the unreadable sector held zeros. Only a new place helps.
	return l.rewrite(liveRecord{record: r, from: s.at.place, payload: payload})
}

// patchFile durably changes one byte of a file.
func patchFile(system files.System, path string, offset int64, b byte) error {
	f, err := system.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt([]byte{b}, offset); err == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close())
}

// Replace stores another broker's copy of a damaged entry.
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
	l.options.Logger.Warn("repaired the log from another replica: check the disk", "damage", s.damage)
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
	path, err = keepDamaged(l.files, l.dir, fmt.Sprintf("group-%d-entry-%d", id, index), s.bytes)
	if err != nil {
		return "", err
	}
	// The disk has just stored a file. So a read that still fails is no passing fault of the whole device.
	if s, err = l.examine(id, index); err != nil || s.damage == nil {
		return "", errors.Join(err, l.files.Remove(path))
	}
	return path, nil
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
