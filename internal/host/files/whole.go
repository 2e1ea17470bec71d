package files

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Open opens a file for reading.
func Open(s System, path string) (File, error) { return s.OpenFile(path, os.O_RDONLY, 0) }

// Create opens an empty file for writing. It discards any content that the file had.
func Create(s System, path string, perm fs.FileMode) (File, error) {
	return s.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, perm)
}

// CreateTemp creates a file in dir for reading and writing, with mode 0600. A random number replaces
// the "*" in the pattern to make a new name.
func CreateTemp(s System, dir, pattern string) (File, error) {
	prefix, suffix, _ := strings.Cut(pattern, "*")
	name := prefix + strconv.FormatUint(rand.Uint64(), 10) + suffix
	return s.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
}

// ReadFile returns a file's content.
func ReadFile(s System, path string) ([]byte, error) {
	f, err := Open(s, path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	content := bytes.NewBuffer(make([]byte, 0, info.Size()+bytes.MinRead))
	_, err = content.ReadFrom(f)
	return content.Bytes(), err
}

// WriteFile creates or overwrites a file. It doesn't sync.
func WriteFile(s System, path string, content []byte, perm fs.FileMode) error {
	f, err := Create(s, path, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}

// WriteAtomically creates or replaces a small file durably, with mode 0600. A crash leaves all of the
// new content or none of it.
func WriteAtomically(s System, path string, content []byte) error {
	dir := filepath.Dir(path)
	f, err := CreateTemp(s, dir, filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = s.Rename(f.Name(), path)
	}
	if err != nil {
		_ = s.Remove(f.Name()) // A leftover temporary file is harmless.
		return err
	}
	return s.SyncDirectory(dir)
}

// Truncate sets the size of a file. It doesn't sync.
func Truncate(s System, path string, size int64) error {
	f, err := s.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

// RemoveAll removes a file, or a directory with all that it holds. A missing path is no error. It
// doesn't follow symbolic links, and it doesn't sync.
func RemoveAll(s System, path string) error {
	err := s.Remove(path)
	if errors.Is(err, fs.ErrExist) {
		err = removeEntries(s, path)
		if err == nil {
			err = s.Remove(path)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func removeEntries(s System, dir string) error {
	entries, err := s.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, RemoveAll(s, filepath.Join(dir, e.Name())))
	}
	return err
}
