// Package files is the file system as a broker sees it. A broker gets a System passed in: OS on a
// real machine, and a disk in memory in a simulation.
//
// Paths, flags and errors work as in package os. Callers test errors with errors.Is, for
// fs.ErrNotExist, fs.ErrExist, fs.ErrClosed and syscall.ENOSPC.
package files

import (
	"errors"
	"io"
	"io/fs"
	"time"
)

// ErrLocked is returned by File.Lock if another open file holds the lock.
var ErrLocked = errors.New("the file is locked")

// System is a file system. It is safe for concurrent use.
//
// A new, renamed or removed name is durable only after SyncDirectory of its directory.
type System interface {
	// OpenFile opens a regular file. It takes os.O_RDONLY, O_WRONLY or O_RDWR, and any of O_CREATE, O_EXCL
	// and O_TRUNC. An open file stays usable after it is renamed or removed. Windows allows these two
	// changes only if the flag was plain O_RDONLY or O_RDWR.
	OpenFile(path string, flag int, perm fs.FileMode) (File, error)
	// Rename renames a file atomically, and replaces any file at the new path. See IsOtherVolume.
	Rename(from, to string) error
	// Remove removes a file or an empty directory. Its error matches fs.ErrExist if the directory has entries.
	Remove(path string) error
	// MkdirAll makes a directory and its missing parents.
	MkdirAll(dir string, perm fs.FileMode) error
	// ReadDir returns a directory's entries, sorted by name.
	ReadDir(dir string) ([]fs.DirEntry, error)
	// Stat describes a file or a directory.
	Stat(path string) (fs.FileInfo, error)
	// SyncDirectory makes a directory's entries durable.
	SyncDirectory(dir string) error
	// Touch sets the timestamps of a file or a directory. It needs no disk space.
	Touch(path string, now time.Time) error
	// FreeSpace returns how many bytes the process may still write below dir.
	FreeSpace(dir string) (int64, error)
	// Volume describes the file system that holds dir.
	Volume(dir string) (Volume, error)
	// CanWrite returns nil if the process may create files in dir.
	CanWrite(dir string) error
	// AvoidCopyOnWrite asks that overwriting the bytes of new files in dir take no new space.
	AvoidCopyOnWrite(dir string) error
}

// File is an open file. It is safe for concurrent use. After Close, the errors match fs.ErrClosed.
type File interface {
	io.Reader
	io.ReaderAt
	io.Writer
	io.WriterAt
	io.Seeker
	io.Closer
	// Name returns the path with which the file was opened.
	Name() string
	Stat() (fs.FileInfo, error)
	// Truncate sets the file's size. It doesn't move the position of Read and Write.
	Truncate(size int64) error
	// Allocate takes disk space for the first size bytes without writing them, and extends a shorter file
	// with zeros. Its error matches errors.ErrUnsupported if the file system can't do that.
	Allocate(size int64) error
	// Sync makes the file's content and metadata durable, as fsync does.
	Sync() error
	// SyncData makes the file's content durable, with the metadata that a read needs, as fdatasync does.
	SyncData() error
	// StartWriteBack makes the disk begin to write a range of the file, and doesn't wait for the end. It
	// promises nothing, and leaves any error for the next sync to report.
	StartWriteBack(from, to int64)
	// Lock locks the file until it is closed or the process ends. It returns ErrLocked instead of waiting.
	// Shared locks exclude only an exclusive one.
	Lock(shared bool) error
}

// OrOS returns s, or OS if s is nil.
func OrOS(s System) System {
	if s == nil {
		return OS
	}
	return s
}
