package streamfiles

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file writes, syncs and removes the files of segments. The package's comment has the format of an index's
// record.

const (
	segmentSuffix = ".segment"
	indexSuffix   = ".index"
	gapSuffix     = ".gap"
	// recordSize is the size of a chunk's record in the index, in bytes.
	recordSize = 24
	// writeBackBytes is the size of the pieces in which a file goes to the disk while it grows. Otherwise Sync
	// would write all chunks since the last checkpoint at once, and the log's fsyncs would wait behind them.
	writeBackBytes = 1 << 20
)

// suffixes lists the files that a segment can have.
var suffixes = [...]string{gapSuffix, segmentSuffix, indexSuffix, paritySuffix}

// segmentKey names a segment by its stream and its first offset.
type segmentKey struct {
	queue entry.QueueID
	first uint64
}

func compareFirst(g chunks.Segment, first uint64) int { return cmp.Compare(g.First, first) }

// appendRecords appends one record of the index for each chunk of a run. A run is consecutive chunks of one segment.
func appendRecords(dst []byte, run chunks.Run) []byte {
	rest, position := run.Data, run.Position
	for len(rest) > 0 {
		var chunk chunks.Chunk
		chunk, rest = chunks.Split(rest)
		dst = appendRecord(dst, chunk.Next(), chunk.Time(), position)
		position += uint64(len(chunk))
	}
	return dst
}

func appendRecord(dst []byte, next uint64, time int64, position uint64) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, next), uint64(time))
	dst = binary.BigEndian.AppendUint32(dst, uint32(position))
	return binary.BigEndian.AppendUint32(dst, crc32.ChecksumIEEE(dst[start:]))
}

// indexRecord holds the fields of a record of the index.
type indexRecord struct {
	next     uint64 // the offset after the chunk
	time     int64
	position uint64 // the chunk's position in its segment
}

// parseRecord decodes what appendRecord wrote. It doesn't verify the checksum.
func parseRecord(r [recordSize]byte) indexRecord {
	return indexRecord{
		next:     binary.BigEndian.Uint64(r[:]),
		time:     int64(binary.BigEndian.Uint64(r[8:])),
		position: uint64(binary.BigEndian.Uint32(r[16:])),
	}
}

// isIntact verifies a record's checksum.
func isIntact(r [recordSize]byte) bool {
	return crc32.ChecksumIEEE(r[:20]) == binary.BigEndian.Uint32(r[20:])
}

// write writes a repaired run's records to the index, and also its chunks to the segment if withChunks is set.
func (c *Copy) write(q entry.QueueID, run chunks.Run, withChunks bool) error {
	path := c.dir.path(segmentKey{q, run.Segment})
	if withChunks {
		if err := c.writeAt(path+segmentSuffix, run.Data, run.Position); err != nil {
			return err
		}
	}
	return c.writeAt(path+indexSuffix, appendRecords(nil, run), run.Slot*recordSize)
}

// writeAt writes for a repair or a catch-up. No message waits for that, so a file that can't stay open is synced at
// once. The writer must not call it, because Sync waits for the writer.
func (c *Copy) writeAt(path string, b []byte, position uint64) error {
	f, err := c.openAndWrite(path, b, position)
	if err != nil {
		return err
	}
	if hasWitness, err := c.unsynced.watch(f); hasWitness {
		return c.fail(err)
	}
	c.syncing.Lock() // This fsync may take the error of an append, and no Sync may succeed before that is recorded.
	defer c.syncing.Unlock()
	return c.fail(errors.Join(f.Sync(), f.Close()))
}

// appendAt writes new chunks, or their records. It never syncs.
func (c *Copy) appendAt(path string, b []byte, position uint64) error {
	f, err := c.openAndWrite(path, b, position)
	if err != nil {
		return err
	}
	if hasWitness, err := c.unsynced.watch(f); hasWitness {
		return err
	}
	c.unsynced.noteAppend(path, b, int64(position))
	return f.Close()
}

// openAndWrite writes to a file, which it creates if necessary, and returns the open file. Its error may be ErrNoRoom.
func (c *Copy) openAndWrite(path string, b []byte, position uint64) (files.File, error) {
	if err := c.mark(); err != nil {
		return nil, err
	}
	f, err := c.config.Files.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = c.create(path)
	}
	if err != nil {
		return nil, markNoRoom(err)
	}
	if _, err := f.WriteAt(b, int64(position)); err != nil {
		return nil, cmp.Or(c.fail(f.Close()), markNoRoom(err))
	}
	// If the write has completed any pieces of writeBackBytes, start sending them to the disk.
	if from, to := position/writeBackBytes, (position+uint64(len(b)))/writeBackBytes; to > from {
		f.StartWriteBack(int64(from*writeBackBytes), int64(to*writeBackBytes))
	}
	return f, nil
}

func (c *Copy) create(path string) (files.File, error) {
	c.unsynced.forget(path) // Somebody else may have removed a file of that name.
	if err := c.config.Files.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	f, err := c.config.Files.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		c.unsynced.noteNew(path)
	}
	return f, err
}

// Sync makes all earlier changes durable. It costs two fsyncs for each segment that has changed since the last call.
// Any error but ErrNoRoom is final.
func (c *Copy) Sync() error {
	c.syncing.Lock()
	defer c.syncing.Unlock()
	unwritten := c.Flush()
	c.markIfUsed()
	return cmp.Or(c.syncWritten(), unwritten)
}

// syncWritten is like Sync, but doesn't wait for the writer. REQUIRES: syncing held.
func (c *Copy) syncWritten() error {
	c.mu.Lock()
	earlier := c.mu.err
	c.mu.Unlock()
	err := c.unsynced.sync(earlier)
	if earlier != nil {
		return earlier
	}
	if err == nil {
		c.parities.save()
	}
	return c.fail(err)
}

// Bytes returns the size of all segments and indexes. It costs O(segments).
func (c *Copy) Bytes() (size int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.mu.streams {
		for _, g := range s.Segments {
			size += int64(g.Bytes + g.Chunks*recordSize)
		}
	}
	return size
}

// removeAllBut removes the files and directories that belong to none of the given streams and their segments.
func (c *Copy) removeAllBut(streams Streams) error {
	// The file at targetPath always stays. It records the checkpoint that this replica last began to fetch.
	wanted := map[string]bool{c.dir.targetPath(): true}
	for q, s := range streams {
		wanted[c.dir.streamDirectory(q)] = true
		for _, g := range s.Segments {
			for _, suffix := range suffixes {
				wanted[c.dir.path(segmentKey{q, g.First})+suffix] = true
			}
		}
	}
	c.forgetGaps(func(key segmentKey) bool { return !wanted[c.dir.path(key)+gapSuffix] })
	return c.dir.walk(c.dir.root, func(path string) {
		if !wanted[path] {
			c.remove(path)
		}
	})
}

func (c *Copy) removeSegment(key segmentKey) {
	for _, suffix := range suffixes {
		c.remove(c.dir.path(key) + suffix)
	}
	c.forgetGaps(func(other segmentKey) bool { return other == key })
}

// remove deletes a file or a directory. It only warns of a failure, because the next Open tries again.
func (c *Copy) remove(path string) {
	c.unsynced.forget(path) // An open file would keep its space.
	c.parities.forget(path)
	if err := c.dir.remove(path); err != nil {
		c.config.Logger.Warn("can't delete a stream's old file", "err", err)
	}
}
