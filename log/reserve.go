package log

import (
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// The log reserves disk space in two files beside the segments, for use when the disk is full. Each
// file is as large as a segment and is removed when its space is needed:
//   - The file startReserve is removed when the log is next opened. Opening needs the space, because
//     it rewrites the newest segment (tail.go).
//   - The file releaseReserve is removed as soon as the disk is full. This makes room for the writes
//     that free space: acks, and the checkpoints that let compaction drop segments.
//
// Both files are named like spare files (spares.go), so they are removed whenever the log is opened.

const (
	startReserve   = sparePrefix + "start"
	releaseReserve = sparePrefix + "release"
)

// reserves records which of the two files exist.
type reserves struct{ start, release bool }

// KeepReserve creates or removes the reserve files, given the file system's free bytes. Call it
// several times a second, from one goroutine, until Close.
func (l *Log) KeepReserve(free int64) {
	size, has := int64(l.options.SegmentBytes), &l.reserves
	var err error
	switch {
	case has.release && free < size/8: // If the reserve were freed sooner, the program that is filling the disk would take the space.
		has.release = false
		l.options.Logger.Warn("the disk is full: the log frees the space that it reserved for acks", "bytes", size)
		err = l.files.Remove(filepath.Join(l.mu.dir, releaseReserve))
	case !has.start && free >= 2*size: // Leave space for the log itself, even after a start on a full disk.
		has.start = true
		err = reserveSpace(l.files, filepath.Join(l.mu.dir, startReserve), size)
	case !has.release && free >= 4*size:
		has.release = true
		err = reserveSpace(l.files, filepath.Join(l.mu.dir, releaseReserve), size)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.options.Logger.Warn("cannot create or remove the reserve for a full disk", "error", err)
	}
}

// reserveSpace creates a file whose only purpose is to occupy disk space.
func reserveSpace(system files.System, path string, bytes int64) error {
	f, err := files.Create(system, path, filePerms)
	if err != nil {
		return err
	}
	err = f.Allocate(bytes)
	if errors.Is(err, errors.ErrUnsupported) {
		// Write random bytes: compressible data takes no space on some file systems.
		_, err = io.CopyN(f, rand.NewChaCha8([32]byte{}), bytes)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, system.Remove(path))
	}
	return nil
}
