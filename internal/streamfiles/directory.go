package streamfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strconv"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// directory owns the names of a group's stream files, and compares the files with lists of segments. Its fields
// never change, so it is safe for concurrent use. It also serves for the files of a stopped broker.
type directory struct {
	files  files.System
	root   string
	logger *slog.Logger
}

func newDirectory(config Config) *directory {
	return &directory{files: files.OrOS(config.Files), root: Directory(config.Data, config.Group), logger: config.Logger}
}

func (d *directory) streamDirectory(q entry.QueueID) string {
	return filepath.Join(d.root, fmt.Sprintf("%016x", uint64(q)))
}

// path returns the path of a segment's files, without their suffix.
func (d *directory) path(key segmentKey) string {
	return filepath.Join(d.streamDirectory(key.queue), fmt.Sprintf("%020d", key.first))
}

// sizesOf returns the paths of a segment's two files, with the sizes that they must have.
func (d *directory) sizesOf(key segmentKey, g chunks.Segment) map[string]uint64 {
	path := d.path(key)
	return map[string]uint64{path + segmentSuffix: g.Bytes, path + indexSuffix: g.Chunks * recordSize}
}

// absent returns how many of a stream's oldest segments seem to have been removed. It counts from the oldest segment
// on, until it meets one that has a segment file or a gap file. A gap file shows that the segment was lost rather than
// removed, because a removal deletes that file too.
func (d *directory) absent(q entry.QueueID, s *chunks.Stream) int {
	for i, g := range s.Segments {
		if key := (segmentKey{q, g.First}); !d.isAbsent(key) || d.hasGapFile(key) {
			return i
		}
	}
	return len(s.Segments)
}

func (d *directory) isAbsent(key segmentKey) bool {
	_, err := d.files.Stat(d.path(key) + segmentSuffix)
	return errors.Is(err, fs.ErrNotExist)
}

// isShort reports whether one of a segment's files is missing or too short.
func (d *directory) isShort(key segmentKey, g chunks.Segment) bool {
	for path, size := range d.sizesOf(key, g) {
		if info, err := d.files.Stat(path); err != nil || uint64(info.Size()) < size {
			return true
		}
	}
	return false
}

// truncateSegment truncates those of a segment's files that are too long.
func (d *directory) truncateSegment(key segmentKey, g chunks.Segment) error {
	for path, size := range d.sizesOf(key, g) {
		if info, err := d.files.Stat(path); err != nil || uint64(info.Size()) <= size {
			continue
		}
		if err := files.Truncate(d.files, path, int64(size)); err != nil {
			return err
		}
	}
	return nil
}

// walk visits all files and directories below a directory, but no mark, and none of a volume's own. The visit may
// remove them.
func (d *directory) walk(parent string, visit func(path string)) error {
	found, err := d.files.ReadDir(parent)
	if ignoreMissing(err) != nil {
		return err
	}
	for _, f := range found {
		if f.Name() == files.LostAndFound || isMark(f) {
			continue
		}
		path := filepath.Join(parent, f.Name())
		visit(path)
		if !f.IsDir() && !d.isStreamDirectory(path) {
			continue
		}
		if err := d.walk(path, visit); err != nil {
			return err
		}
	}
	return nil
}

// isStreamDirectory reports whether a path is a stream's directory, or a link to one. No other link is followed.
func (d *directory) isStreamDirectory(path string) bool {
	q, err := strconv.ParseUint(filepath.Base(path), 16, 64)
	if err != nil || path != d.streamDirectory(entry.QueueID(q)) {
		return false
	}
	info, err := d.files.Stat(path)
	return err == nil && info.IsDir()
}

// remove deletes a file or a directory. It also empties a volume that is mounted or linked at a stream's directory.
func (d *directory) remove(path string) error {
	if !d.isStreamDirectory(path) {
		return files.RemoveAll(d.files, path)
	}
	if err := d.empty(path); err != nil {
		return err
	}
	if err := d.files.Remove(path); !files.IsInUse(err) {
		return ignoreMissing(err)
	}
	return nil
}

func (d *directory) empty(parent string) error {
	found, err := d.files.ReadDir(parent)
	err = ignoreMissing(err)
	for _, f := range found {
		if f.Name() != files.LostAndFound {
			err = errors.Join(err, d.remove(filepath.Join(parent, f.Name())))
		}
	}
	return err
}

// RemoveGroup deletes the files of a group's streams, which must not be open. If a volume is mounted or linked at the
// group's directory, it stays there for the next replica.
func RemoveGroup(config Config) error {
	if err := ForgetMark(config); err != nil {
		return err
	}
	d := newDirectory(config)
	if err := d.empty(d.root); err != nil {
		return err
	}
	return files.RemoveUnlessVolume(d.files, d.root)
}

// hasGapFile reports whether a segment had a gap when it was last checked, perhaps before a restart.
func (d *directory) hasGapFile(key segmentKey) bool {
	_, err := d.files.Stat(d.path(key) + gapSuffix)
	return err == nil
}
