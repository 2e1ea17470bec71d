package files

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
)

// A volume is a file system that is mounted at a folder, or linked there. Any folder of a data directory may be one.
// Such a folder can't be removed or renamed, and has a folder of the file system's own.

// LostAndFound names that folder. Only root can usually read it.
const LostAndFound = "lost+found"

// Volume describes the file system that holds a directory.
type Volume struct {
	// Device is the same for all directories of one file system.
	Device uint64
	// Inodes is how many files and directories the file system can have, or 0 if it has no such limit.
	Inodes, FreeInodes int64
}

// HasInodes reports whether at least n more files can be created.
func (v Volume) HasInodes(n int64) bool { return v.Inodes == 0 || v.FreeInodes >= n }

// IsFull reports whether an error says that a file system, or the user's quota there, has no more bytes or inodes.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// IsFolder reports whether an entry of dir is a directory or a link to one. It returns false for LostAndFound.
func IsFolder(s System, dir string, e fs.DirEntry) bool {
	if e.Type()&fs.ModeSymlink == 0 {
		return e.IsDir() && e.Name() != LostAndFound
	}
	info, err := s.Stat(filepath.Join(dir, e.Name()))
	return err == nil && info.IsDir()
}

// RemoveUnlessVolume removes an empty directory. It leaves a link, a mount point, and a directory with entries, such as
// one above a volume. A missing directory is no error.
func RemoveUnlessVolume(s System, dir string) error {
	siblings, err := s.ReadDir(filepath.Dir(dir))
	for _, e := range siblings {
		if e.Name() == filepath.Base(dir) && e.IsDir() {
			err = s.Remove(dir)
		}
	}
	if errors.Is(err, fs.ErrNotExist) || IsInUse(err) {
		return nil
	}
	return err
}

// IsInUse reports whether Remove has refused a directory because it is a mount point, or has entries.
func IsInUse(err error) bool { return errors.Is(err, syscall.EBUSY) || errors.Is(err, fs.ErrExist) }
