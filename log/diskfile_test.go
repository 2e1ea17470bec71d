package log

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// openWrapped opens a file, and returns it in a wrapper that replaces some of its methods.
func openWrapped(system files.System, path string, flag int, perm fs.FileMode, wrap func(files.File) files.File) (files.File, error) {
	f, err := system.OpenFile(path, flag, perm)
	if err != nil {
		return nil, err
	}
	return wrap(f), nil
}

func (d *disk) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	return openWrapped(d.System, path, flag, perm, func(f files.File) files.File { return &cachedFile{f, d} })
}

// cachedFile is an open file of a disk. Each change and each sync is a step of that disk.
type cachedFile struct {
	files.File
	disk *disk
}

// inode returns the file's state on the disk. REQUIRES: disk.mu held.
func (f *cachedFile) inode() *inode { return f.disk.mu.cached[f.disk.relative(f.Name())] }

func (f *cachedFile) SyncData() error {
	name := "sync"
	if filepath.Base(f.Name()) == syncedEndName {
		name = "sync end" // A timer starts this step, so a hook that waits for another sync must not see it.
	}
	return f.disk.step(name, f.Name(), func(failed error) error { return f.disk.write(f.Name(), failed) })
}

func (f *cachedFile) Sync() error {
	return f.disk.step("seal", f.Name(), func(failed error) error { return f.disk.write(f.Name(), failed) })
}

func (f *cachedFile) Truncate(size int64) error {
	return f.disk.step("truncate", f.Name(), func(error) error {
		n := f.inode()
		n.clean = n.clean[:min(len(n.clean), int(size))]
		n.kept = min(n.kept, int(size))
		f.disk.free(n, int(size+diskPage-1)/diskPage)
		return f.File.Truncate(size)
	})
}

// Allocate makes the log write its reserve, so that the disk counts the pages.
func (f *cachedFile) Allocate(int64) error { return errors.ErrUnsupported }

func (f *cachedFile) Write(b []byte) (int, error) {
	at, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return 0, err
	}
	n, failed := f.WriteAt(b, at)
	_, err = f.Seek(at+int64(n), io.SeekStart)
	return n, errors.Join(failed, err)
}

// WriteAt writes until the disk is full. The step's name is "write" for segment records and "store" for
// other data.
func (f *cachedFile) WriteAt(b []byte, at int64) (n int, err error) {
	step := "store"
	if strings.Contains(f.Name(), filepath.Join(segmentsName, "0")) && !bytes.HasPrefix(zeros[:], b) {
		step = "write"
	}
	err = f.disk.step(step, f.Name(), func(error) error {
		fits := f.disk.fits(f.inode(), at, len(b))
		n, err = f.File.WriteAt(b[:fits], at)
		if err == nil && fits < len(b) {
			err = &fs.PathError{Op: "write", Path: f.Name(), Err: syscall.ENOSPC}
		}
		return err
	})
	return n, err
}

// fastFiles is the real file system without fsync, for tests that write a lot of data.
var fastFiles files.System = withoutSyncs{files.OS}

type withoutSyncs struct{ files.System }

func (withoutSyncs) SyncDirectory(string) error { return nil }

func (s withoutSyncs) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	return openWrapped(s.System, path, flag, perm, func(f files.File) files.File { return neverSynced{f} })
}

type neverSynced struct{ files.File }

func (neverSynced) Sync() error     { return nil }
func (neverSynced) SyncData() error { return nil }
