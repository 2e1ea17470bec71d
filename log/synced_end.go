package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// The synced end is the sequence number after the last record that an fsync has covered. A segment
// can't tell it: damage to its last batch, a shortened file and a removed file all look like writes that
// a crash has interrupted. So a second file records it, and Open refuses a log that ends earlier.
//
// The writer writes the file after each fsync of the log, before it reports any append as done. It doesn't
// sync the file, so a confirm waits for one fsync only. A crash of the process therefore leaves the exact
// synced end. A goroutine syncs the file within syncedEndDelay, so a power failure can leave an older one.
// No crash leaves a newer one, and so a torn tail is never taken for damage.
//
// The file has two slots, in different pages. The writer overwrites the first one at any time, also while
// the disk reads that page, so a power failure can leave it garbled. The goroutine writes the second slot
// just before its sync.

const (
	syncedEndName  = "synced"
	syncedEndMagic = "MQEND\x00\x00\x01"
	slotSize       = len(syncedEndMagic) + 8 + 8 + 4
	writerSlot     = 0
	syncerSlot     = 4 << 10

	// syncedEndDelay is the time from a change of the file to its sync. It bounds how often that sync
	// competes with the log's own.
	syncedEndDelay = 250 * time.Millisecond
)

// syncedEnd keeps the file with the synced end current.
type syncedEnd struct {
	file        files.File
	incarnation uint64
	sequence    atomic.Uint64
	buffer      [slotSize]byte // owned by the writer
	durable     uint64         // the sequence that the file has on the disk; owned by run
	changed     chan struct{}  // capacity 1
	quit, done  chan struct{}
}

// openSyncedEnd records the given synced end durably. It creates the file if it is absent.
func openSyncedEnd(system files.System, dir string, incarnation, sequence uint64) (*syncedEnd, error) {
	path := filepath.Join(dir, syncedEndName)
	slot := appendSlot(nil, incarnation, sequence)
	content := make([]byte, syncerSlot+slotSize)
	copy(content[writerSlot:], slot)
	copy(content[syncerSlot:], slot)
	// An existing file is overwritten in place, because that works on a full disk too.
	_, err := system.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = writeAtomically(system, path, content)
	}
	if err != nil {
		return nil, err
	}
	f, err := system.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if _, err = f.WriteAt(content, 0); err == nil {
		err = f.SyncData()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	e := &syncedEnd{file: f, incarnation: incarnation, durable: sequence, changed: make(chan struct{}, 1), quit: make(chan struct{}), done: make(chan struct{})}
	e.sequence.Store(sequence)
	return e, nil
}

// advance records that all records before a sequence number are synced. Only the writer calls it.
// It costs one small write, and no fsync.
func (e *syncedEnd) advance(sequence uint64) error {
	if sequence <= e.sequence.Load() {
		return nil
	}
	if _, err := e.file.WriteAt(appendSlot(e.buffer[:0], e.incarnation, sequence), writerSlot); err != nil {
		return fmt.Errorf("log: write: %w", err)
	}
	e.sequence.Store(sequence)
	select {
	case e.changed <- struct{}{}:
	default:
	}
	return nil
}

// run syncs the file after each change, and once more at the end. It reports an error to fail, and returns.
func (e *syncedEnd) run(fail func(error)) {
	defer close(e.done)
	for isOpen := true; isOpen; {
		isOpen = e.awaitDue()
		if err := e.sync(); err != nil {
			fail(fmt.Errorf("log: sync %s: %w", e.file.Name(), err))
			return
		}
	}
}

// awaitDue waits for a change, and then for syncedEndDelay. It returns false as soon as close is called.
func (e *syncedEnd) awaitDue() bool {
	select {
	case <-e.changed:
	case <-e.quit:
		return false
	}
	select {
	case <-time.After(syncedEndDelay):
		return true
	case <-e.quit:
		return false
	}
}

func (e *syncedEnd) sync() error {
	sequence := e.sequence.Load()
	if sequence == e.durable {
		return nil
	}
	e.durable = sequence
	if _, err := e.file.WriteAt(appendSlot(nil, e.incarnation, sequence), syncerSlot); err != nil {
		return err
	}
	return e.file.SyncData()
}

// close waits for the last sync, and closes the file. REQUIRES: run was started, and the writer has ended.
func (e *syncedEnd) close() error {
	close(e.quit)
	<-e.done
	return e.file.Close()
}

// appendSlot encodes a slot. REQUIRES: dst is empty.
func appendSlot(dst []byte, incarnation, sequence uint64) []byte {
	dst = append(dst, syncedEndMagic...)
	dst = binary.LittleEndian.AppendUint64(dst, incarnation)
	dst = binary.LittleEndian.AppendUint64(dst, sequence)
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst, castagnoli))
}

// parseSlot decodes the slot at an offset of the file's content. ok is false if the slot is invalid.
func parseSlot(content []byte, offset int) (incarnation, sequence uint64, ok bool) {
	if len(content) < offset+slotSize {
		return 0, 0, false
	}
	slot := content[offset : offset+slotSize]
	incarnation = binary.LittleEndian.Uint64(slot[len(syncedEndMagic):])
	sequence = binary.LittleEndian.Uint64(slot[len(syncedEndMagic)+8:])
	return incarnation, sequence, string(slot) == string(appendSlot(nil, incarnation, sequence))
}

// loadSyncedEnd returns the synced end of the log that has the given incarnation. It returns 0 if the
// file is absent, as in the data of release 0.5.0 and earlier.
func loadSyncedEnd(system files.System, dir string, incarnation uint64) (end uint64, err error) {
	path := filepath.Join(dir, syncedEndName)
	content, err := files.ReadFile(system, path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	for _, offset := range []int{writerSlot, syncerSlot} {
		owner, sequence, ok := parseSlot(content, offset)
		if !ok {
			continue
		}
		if owner != incarnation {
			reason := fmt.Sprintf("the log was written by the incarnation %016x, not by %016x", owner, incarnation)
			return 0, &DamagedError{File: filepath.Join(dir, incarnationName), Reason: reason}
		}
		end = max(end, sequence)
	}
	if end == 0 {
		return 0, &DamagedError{File: path, Reason: "unreadable, so the log may have lost its end"}
	}
	return end, nil
}

// checkEnd returns a *DamagedError if the log ends before its synced end. The log's valid records end
// at an offset of the file at path, and next is the sequence number after them.
func checkEnd(path string, offset int64, next, syncedEnd uint64) error {
	if next >= syncedEnd {
		return nil
	}
	reason := fmt.Sprintf("record %d is damaged or missing, although the log was synced up to record %d", next, syncedEnd-1)
	return &DamagedError{File: path, Offset: offset, Reason: reason}
}
