package log

import (
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	dirPerms  os.FileMode = 0o750
	filePerms os.FileMode = 0o640
)

// files abstracts every operation that makes data durable or removes data, so that tests
// can simulate a crash between any two operations.
type files interface {
	sync(f *os.File) error    // fdatasync
	syncAll(f *os.File) error // fsync, for a file that has shrunk
	syncDir(dir string) error
	rename(from, to string) error
	remove(path string) error
	truncate(path string, size int64) error
	writer(f *os.File) fileWriter
	// reserve creates a file whose only purpose is to occupy disk space.
	reserve(path string, bytes int64) error
}

// fileWriter writes to a file.
type fileWriter interface {
	io.Writer
	io.WriterAt
}

// osFiles implements the interface "files" with calls to the operating system.
type osFiles struct{}

func (osFiles) sync(f *os.File) error { return syncData(f) }

func (osFiles) syncAll(f *os.File) error { return f.Sync() }

func (osFiles) syncDir(dir string) error { return base.SyncDirectory(dir) }

func (osFiles) rename(from, to string) error { return os.Rename(from, to) }

func (osFiles) remove(path string) error { return os.Remove(path) }

func (osFiles) truncate(path string, size int64) error { return os.Truncate(path, size) }

func (osFiles) writer(f *os.File) fileWriter { return f }

func (osFiles) reserve(path string, bytes int64) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, filePerms)
	if err != nil {
		return err
	}
	if err = allocate(f, bytes); errors.Is(err, errors.ErrUnsupported) {
		// Write random bytes: compressible data takes no space on some file systems.
		_, err = io.CopyN(f, mathrand.NewChaCha8([32]byte{}), bytes)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

// writeSynced creates or overwrites the file at path with content b, and syncs it.
func writeSynced(files files, path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, filePerms)
	if err != nil {
		return err
	}
	if _, err = files.writer(f).Write(b); err == nil {
		err = files.sync(f)
	}
	return errors.Join(err, f.Close())
}

// writeAtomically creates or replaces the file at path with content b. The file never has only a
// part of the new content.
func writeAtomically(files files, path string, b []byte) error {
	temporary := path + ".tmp"
	if err := writeSynced(files, temporary, b); err != nil {
		return fmt.Errorf("writing %s: %w", temporary, err)
	}
	if err := files.rename(temporary, path); err != nil {
		return err
	}
	return files.syncDir(filepath.Dir(path))
}

// syncPieceBytes is how much a syncingWriter writes between two syncs.
const syncPieceBytes = 1 << 20

// syncingWriter syncs a large file piece by piece. The log's own syncs wait for whatever the disk
// has to write, so a single sync at the file's end would stall all confirms.
type syncingWriter struct {
	files    files
	file     *os.File
	unsynced int
}

func (w *syncingWriter) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		var n int
		n, err = w.files.writer(w.file).Write(b[written:min(len(b), written+syncPieceBytes-w.unsynced)])
		written += n
		if w.unsynced += n; w.unsynced == syncPieceBytes && err == nil {
			w.unsynced, err = 0, w.files.sync(w.file)
		}
	}
	return written, err
}
