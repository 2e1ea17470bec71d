package streamfiles

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file compares a group's directory with lists of segments.

// sizesOf returns the paths of a segment's two files, with the sizes that they must have.
func (c *Copy) sizesOf(key segmentKey, g chunks.Segment) map[string]uint64 {
	path := c.path(key)
	return map[string]uint64{path + segmentSuffix: g.Bytes, path + indexSuffix: g.Chunks * recordSize}
}

// absent returns how many of a stream's oldest segments have no file, and are not known as a gap.
func (c *Copy) absent(q entry.QueueID, s *chunks.Stream) int {
	for i, g := range s.Segments {
		if key := (segmentKey{q, g.First}); !c.isAbsent(key) || c.isMarked(key) {
			return i
		}
	}
	return len(s.Segments)
}

func (c *Copy) isAbsent(key segmentKey) bool {
	_, err := c.config.Files.Stat(c.path(key) + segmentSuffix)
	return errors.Is(err, fs.ErrNotExist)
}

// isShort reports whether one of a segment's files is missing or too short.
func (c *Copy) isShort(key segmentKey, g chunks.Segment) bool {
	for path, size := range c.sizesOf(key, g) {
		if info, err := c.config.Files.Stat(path); err != nil || uint64(info.Size()) < size {
			return true
		}
	}
	return false
}

// truncateSegment truncates those of a segment's files that are too long.
func (c *Copy) truncateSegment(key segmentKey, g chunks.Segment) error {
	for path, size := range c.sizesOf(key, g) {
		if info, err := c.config.Files.Stat(path); err != nil || uint64(info.Size()) <= size {
			continue
		}
		if err := files.Truncate(c.config.Files, path, int64(size)); err != nil {
			return err
		}
	}
	return nil
}

// walk visits all files and directories below a directory. The visit may remove them.
func (c *Copy) walk(directory string, visit func(path string)) error {
	found, err := c.config.Files.ReadDir(directory)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, f := range found {
		path := filepath.Join(directory, f.Name())
		visit(path)
		if !f.IsDir() {
			continue
		}
		if err := c.walk(path, visit); err != nil {
			return err
		}
	}
	return nil
}

// removeAllBut removes the files and directories that the lists don't have.
func (c *Copy) removeAllBut(streams Streams) error {
	wanted := map[string]bool{c.targetPath(): true}
	for q, s := range streams {
		wanted[c.streamDirectory(q)] = true
		for _, g := range s.Segments {
			for _, suffix := range suffixes {
				wanted[c.path(segmentKey{q, g.First})+suffix] = true
			}
		}
	}
	c.forgetGaps(func(key segmentKey) bool { return !wanted[c.path(key)+gapSuffix] })
	return c.walk(c.directory(), func(path string) {
		if !wanted[path] {
			c.remove(path)
		}
	})
}

// remove only warns of a failure, because the next Open tries again.
func (c *Copy) remove(path string) {
	if err := files.RemoveAll(c.config.Files, path); err != nil {
		c.config.Logger.Warn("can't delete a stream's old file", "err", err)
	}
}

func (c *Copy) removeSegment(key segmentKey) {
	for _, suffix := range suffixes {
		c.remove(c.path(key) + suffix)
	}
	c.forgetGaps(func(other segmentKey) bool { return other == key })
}
