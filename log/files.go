package log

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

const (
	dirPerms  fs.FileMode = 0o700
	filePerms fs.FileMode = 0o600
)

// writeSynced creates or overwrites the file at path with content b, and syncs it.
func writeSynced(system files.System, path string, b []byte) error {
	f, err := files.Create(system, path, filePerms)
	if err != nil {
		return err
	}
	if _, err = f.Write(b); err == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close())
}

// writeAtomically creates or replaces the file at path with content b. The file never has only a
// part of the new content.
func writeAtomically(system files.System, path string, b []byte) error {
	temporary := path + ".tmp"
	if err := writeSynced(system, temporary, b); err != nil {
		return fmt.Errorf("writing %s: %w", temporary, err)
	}
	if err := system.Rename(temporary, path); err != nil {
		return err
	}
	return system.SyncDirectory(filepath.Dir(path))
}

// syncParents makes the names of a new directory and of its parents durable. Otherwise a power failure
// could lose the directory with all its synced files. Only an I/O error or a full disk counts as a failure:
// a parent that the process may not open, or one on a read-only file system, was not made for the log.
func syncParents(system files.System, dir string) error {
	for parent := filepath.Dir(filepath.Clean(dir)); parent != dir; parent = filepath.Dir(dir) {
		err := system.SyncDirectory(parent)
		if errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENOSPC) {
			return err
		}
		dir = parent
	}
	return nil
}

// syncPieceBytes is how much a syncingWriter writes between two syncs.
const syncPieceBytes = 1 << 20

// syncingWriter syncs a large file piece by piece. The log's own syncs wait for whatever the disk
// has to write, so a single sync at the file's end would stall all confirms.
type syncingWriter struct {
	file     files.File
	unsynced int
}

func (w *syncingWriter) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		var n int
		n, err = w.file.Write(b[written:min(len(b), written+syncPieceBytes-w.unsynced)])
		written += n
		w.unsynced += n
		if w.unsynced == syncPieceBytes && err == nil {
			w.unsynced = 0
			err = w.file.SyncData()
		}
	}
	return written, err
}
