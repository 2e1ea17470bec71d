package log

import (
	"crypto/sha256"
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strconv"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// The log keeps two reserves beside the segments, for use when the disk is full. Each is a file as large as a segment,
// and some empty files if the file system has a limit of inodes. They are removed when their room is needed:
//   - The startReserve is removed when the log is next opened. Opening needs the room, because
//     it rewrites the newest segment (tail.go).
//   - The releaseReserve is removed as soon as the disk is full. This makes room for the writes
//     that free space: acks, and the checkpoints that let compaction drop segments.
//
// A start frees the inodes of the startReserve, and whatever has used up the others would take these too. So Open takes
// half of the free ones back at once, for the next start.
//
// If the checkpoints lie in another file system, they have two reserves of their own.
//
// All these files are named like spare files (spares.go), so they are removed whenever the log is opened.

const (
	startReserve   = sparePrefix + "start"
	releaseReserve = sparePrefix + "release"
	// reserveInodes is the number of a reserve's empty files.
	reserveInodes = 16
)

// reserves records which reserves exist in one directory.
type reserves struct {
	bytes, inodes reservePair
	startInodes   int64 // the empty files of the startReserve, which grows as far as it can
}

type reservePair struct{ start, release bool }

// next returns the reserve that must be created or removed now, or "". It takes the free room, and a reserve's size.
func (has *reservePair) next(free, size int64, mayCreate bool) (name string, creates bool) {
	switch {
	case has.release && free < size/8: // If the reserve were freed sooner, the program that is filling the disk would take the room.
		has.release = false
		return releaseReserve, false
	case mayCreate && !has.start && free >= 2*size: // Leave room for the log itself, even after a start on a full disk.
		has.start = true
		return startReserve, true
	case mayCreate && !has.release && free >= 4*size:
		has.release = true
		return releaseReserve, true
	}
	return "", false
}

// KeepReserve creates or removes the reserve files, given the result of FreeSpace. Call it
// several times a second, from one goroutine, until Close.
func (l *Log) KeepReserve(free int64) {
	volume, _ := l.files.Volume(l.mu.dir) // After a failure, no limit of inodes is known.
	l.keepReservesIn(l.mu.dir, &l.reserves.ofSegments, free, volume)

	dir := filepath.Join(l.dir, checkpointsName)
	other, err := l.files.Volume(dir)
	if err != nil || other.Device == volume.Device {
		return
	}
	if free, err := l.files.FreeSpace(dir); err == nil {
		l.keepReservesIn(dir, &l.reserves.ofCheckpoints, free, other)
	}
}

func (l *Log) keepReservesIn(dir string, has *reserves, free int64, volume files.Volume) {
	size := int64(l.options.SegmentBytes)
	mayCreate := free >= 2*size && volume.HasInodes(3*reserveInodes)
	var err error
	if has.startInodes < min(reserveInodes, volume.FreeInodes) {
		err = l.growStartReserve(dir, has, volume)
	} else if name, creates := has.inodes.next(volume.FreeInodes, reserveInodes, mayCreate); name != "" {
		err = l.changeInodeReserve(filepath.Join(dir, name), creates)
	}
	name, creates := has.bytes.next(free, size, mayCreate)
	switch {
	case creates:
		err = errors.Join(err, reserveSpace(l.files, filepath.Join(dir, name), size))
	case name != "":
		l.options.Logger.Warn("the disk is full: the log frees the space that it reserved for acks", "dir", dir, "bytes", size)
		err = errors.Join(err, ignoreMissing(l.files.Remove(filepath.Join(dir, name))))
	}
	if err != nil {
		l.options.Logger.Warn("cannot create or remove the reserve for a full disk", "error", err)
	}
}

// growStartReserve adds empty files to the startReserve, but leaves as many inodes free as it then has.
func (l *Log) growStartReserve(dir string, has *reserves, volume files.Volume) error {
	for wanted := min(reserveInodes, (has.startInodes+volume.FreeInodes)/2); has.startInodes < wanted; has.startInodes++ {
		path := filepath.Join(dir, startReserve+"-"+strconv.FormatInt(has.startInodes, 10))
		if err := files.WriteFile(l.files, path, nil, filePerms); files.IsFull(err) {
			return nil // The next call tries again.
		} else if err != nil {
			return err
		}
	}
	has.inodes.start = has.startInodes == reserveInodes
	return nil
}

// reserveScarceInodes is called at the end of Open. It does nothing if the inodes suffice until KeepReserve.
func (l *Log) reserveScarceInodes() {
	if volume, err := l.files.Volume(l.mu.dir); err == nil && !volume.HasInodes(3*reserveInodes) {
		_ = l.growStartReserve(l.mu.dir, &l.reserves.ofSegments, volume) // KeepReserve tries again, and warns.
	}
}

// changeInodeReserve creates or removes the empty files of a reserve.
func (l *Log) changeInodeReserve(path string, creates bool) (err error) {
	for i := 0; i < reserveInodes && err == nil; i++ {
		empty := path + "-" + strconv.Itoa(i)
		if creates {
			err = files.WriteFile(l.files, empty, nil, filePerms)
		} else {
			err = ignoreMissing(l.files.Remove(empty))
		}
	}
	return err
}

// reserveSpace creates a file whose only purpose is to occupy disk space.
func reserveSpace(system files.System, path string, bytes int64) error {
	f, err := files.Create(system, path, filePerms)
	if err != nil {
		return err
	}
	err = f.Allocate(bytes)
	if errors.Is(err, errors.ErrUnsupported) || (err == nil && isSparse(f)) {
		// Write random bytes, and other ones for each file: some file systems compress data, or share equal blocks.
		_, err = io.CopyN(&syncingWriter{file: f}, rand.NewChaCha8(sha256.Sum256([]byte(path))), bytes)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, system.Remove(path))
	}
	return nil
}

// isSparse reports whether Allocate has only set a file's size, as it does on ZFS.
func isSparse(f files.File) bool {
	info, err := f.Stat()
	return err != nil || files.IsSparse(info)
}
