package log

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// After a crash or a failed fsync, the newest segment may have records that are in the page cache
// but not on the disk. Retrying a failed fsync reports success and writes nothing, since the kernel
// regards the failed pages as written. So before anything relies on these records, the function Open
// writes them to a new file, syncs that file, and gives it the segment's name.
//
// Two cheaper ways do not work:
//   - Syncing, and then reading the records back from the disk. There may be another cache below the
//     file system, such as the cache of a virtual machine's host. That cache also keeps the pages
//     that it failed to write.
//   - Writing the same bytes to the same place. ext4 (Linux 6.18) syncs them successfully. But if
//     blocks were newly allocated when the first fsync failed, ext4 leaves those blocks marked as
//     never written. After the next boot they read as zeros.
//
// Older segments need no rewriting. Each was synced before the next segment began. If that fsync had
// failed, no next segment would exist.

// rewrittenName is the new file's name until the file is renamed. If a crash leaves the file
// behind, it is removed together with the spare files (spares.go).
const rewrittenName = sparePrefix + "renewed"

// syncedBytes is the size of a record of kindSynced (a "synced record"), with its length prefix.
const syncedBytes = headerSize + 1

// loadTail loads the newest segment, and cuts off a partly written record at its end. Afterwards the
// whole segment is durable.
func (r *recovery) loadTail(s *segment) error {
	mark, err := closingRecord(r.files, s)
	if err == nil && mark == nil && !r.tailRewritten {
		err = r.rewriteTail(s)
		r.tailRewritten = true
	}
	if err != nil {
		return err
	}
	r.side.reset(s.first)
	r.syncedRecordDue = false
	r.end = s.first
	bad, err := scanSegment(r.files, s.path, s.first, func(rec record) error {
		r.catalog.apply(rec)
		r.side.add(rec)
		r.syncedRecordDue = rec.kind != kindSynced
		if rec.kind != kindSynced {
			r.end = s.first + s.count
		}
		return nil
	})
	if err != nil {
		return err
	}
	if bad != nil {
		return &DamagedError{File: s.path, Offset: bad.offset, Reason: bad.Error() + ", in data that was synced"}
	}
	if err := checkEnd(s.path, s.size, s.first+s.count, r.syncedEnd); err != nil {
		return err
	}
	if mark != nil {
		if err := r.rewriteClosingRecord(s, mark); err != nil {
			return err
		}
	}
	if s.size >= r.limit {
		// The crash came before the next segment began. Begin that segment here, so that tidwall/wal does
		// not have to load the full segment, which may hold a huge message body.
		old := r.side
		r.side = sideIndex{}
		if err := r.begin(s.first + s.count); err != nil {
			return err
		}
		r.save(&old)
	}
	return nil
}

// closingRecord returns the synced record at the end of a segment's file, with its length prefix,
// or nil if there is none. A clean Close writes this record, and everything before it is durable.
func closingRecord(system files.System, s *segment) ([]byte, error) {
	f, err := files.Open(system, s.path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil || info.Size() < syncedBytes {
		return nil, err
	}
	b := make([]byte, syncedBytes)
	at := info.Size() - syncedBytes
	if _, err := f.ReadAt(b, at); err != nil {
		return nil, err
	}
	if r, _, err := parseRecord(b[1:], s.first, at+1); err != nil || r.kind != kindSynced || b[0] != headerSize {
		return nil, nil
	}
	return b, nil
}

// rewriteClosingRecord writes the closing record again, since the fsync of that record may have
// failed. The record is first cut off the file, so that the file system forgets the state of those
// bytes.
func (r *recovery) rewriteClosingRecord(s *segment, mark []byte) error {
	at := s.size - int64(len(mark))
	if err := files.Truncate(r.files, s.path, at); err != nil {
		return err
	}
	f, err := r.files.OpenFile(s.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(mark, at)
	if err == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close())
}

// rewriteTail writes the valid records of the newest segment to a new file, which then replaces the
// segment. If rewriteTail fails, the segment is unchanged.
func (r *recovery) rewriteTail(s *segment) error {
	old, err := files.Open(r.files, s.path)
	if err != nil {
		return err
	}
	defer func() { _ = old.Close() }() // read-only
	info, err := old.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	// The disk may be full, and spare files are of no use now.
	if err := removeSpares(r.files, r.catalog.dir); err != nil {
		return err
	}
	path := filepath.Join(r.catalog.dir, rewrittenName)
	f, err := files.Create(r.files, path, filePerms)
	if err != nil {
		return err
	}
	err = r.copyRecords(f, old, s, info.Size())
	if err == nil {
		err = f.SyncData()
	}
	if err = errors.Join(err, f.Close(), old.Close()); err != nil { // Windows can't replace an open file.
		return errors.Join(fmt.Errorf("rewriting the newest segment: %w", err), r.files.Remove(path))
	}
	if err := r.files.Rename(path, s.path); err != nil {
		return err
	}
	return r.files.SyncDirectory(r.catalog.dir)
}

// copyRecords copies the valid records at the start of a segment. It avoids io.Copy, which may copy
// inside the kernel: some file systems then let both files share the same blocks.
func (r *recovery) copyRecords(to files.File, from io.Reader, s *segment, size int64) error {
	next := s.first
	bad, err := scanRecords(io.TeeReader(from, to), s.first, size, func(record) error {
		next++
		return nil
	})
	if err != nil || bad == nil {
		return err
	}
	if err := checkTorn(r.files, s.path, s.first, bad); err != nil {
		return err
	}
	if err := checkEnd(s.path, bad.offset, next, r.syncedEnd); err != nil {
		return err
	}
	r.logger.Info("cut off preallocated space or a torn record after the last whole record", "file", s.path, "offset", bad.offset, "bytes", size-bad.offset, "reason", bad.reason)
	r.repaired += size - bad.offset
	return files.Truncate(r.files, to.Name(), bad.offset) // The copy includes bytes after the last valid record.
}
