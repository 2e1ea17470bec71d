package log

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	checkpointMagic      = "MQCKP\x00\x00\x01"
	checkpointHeaderSize = int64(len(checkpointMagic)) + 4 + 8 + 8
	checkpointTailSize   = replacementSize + 8 + 4
	replacementSize      = int64(8 + 8)
	checkpointSuffix     = ".checkpoint"
	temporarySuffix      = ".tmp"
	checkpointBuffer     = 256 << 10
)

// checkpoint is the metadata of a checkpoint file.
type checkpoint struct {
	path     string
	group    entry.GroupID
	at       entry.Position
	replaced []replacement
	size     int64 // size of the state in bytes
}

func checkpointName(g entry.GroupID, at entry.Position) string {
	return fmt.Sprintf("%010d-%020d-%020d%s", g, at.Index, at.Term, checkpointSuffix)
}

// Checkpoint writes a group's state at a position to a file (checksum, fsync, rename, fsync of the
// directory) and removes the previous checkpoint. The position becomes the group's floor: entries
// up to it are no longer replayed. Checkpoint blocks on the write callback and on the disk, so call
// it from a background goroutine.
//
// A checkpoint replaces the group's log if its index is beyond the log's last entry, or if its term
// differs from the term of the entry at that index. In that case:
//  1. The group's entries above its commit index are discarded.
//  2. The entries that Refill has written join the group.
//  3. The caller must call ReleaseExcept afterwards.
//
// REQUIRES: for a checkpoint that replaces the log, nothing is appended to the group
// until Checkpoint returns.
func (l *Log) Checkpoint(id entry.GroupID, at entry.Position, write func(io.Writer) error) error {
	l.checkpointing.Lock()
	defer l.checkpointing.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	_, continues, err := l.replacementFor(id, at)
	if err != nil {
		return err
	}
	c := checkpoint{group: id, at: at}
	c.path = filepath.Join(l.dir, checkpointsName, checkpointName(id, at))
	out, err := c.begin(l.files, write)
	if err == nil && continues {
		err = l.advanceFloor(&c, out)
	} else if err == nil {
		err = l.replaceLog(&c, out)
	}
	if err != nil {
		return fmt.Errorf("log: checkpoint of group %d at %v: %w", id, at, err)
	}
	l.compactor.trigger()
	return l.removeCheckpoints(id, c.path)
}

// advanceFloor completes a checkpoint that continues the group's log instead of replacing it.
func (l *Log) advanceFloor(c *checkpoint, out *checksumWriter) error {
	// Entries below the checkpoint must be durable first. Otherwise a power failure could
	// lose them, and the checkpoint would hide the loss.
	err := l.writer.do(&task{run: func() error { return nil }})
	if err != nil {
		return out.abandon(err)
	}
	if c.replaced, _, err = l.replacementFor(c.group, c.at); err != nil {
		return out.abandon(err)
	}
	if err := l.finishCheckpoint(c, out); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.advanceFloor(l.mu.group(c.group), c.at, c.replaced)
	return nil
}

// replaceLog completes a checkpoint that replaces the group's log. It blocks compaction meanwhile,
// because the checkpoint invalidates only the records before a certain sequence number. If
// compaction copied a replaced entry, the copy would get a later number, and the entry would
// reappear at the next Open.
func (l *Log) replaceLog(c *checkpoint, out *checksumWriter) error {
	l.compactor.compacting.Lock()
	defer l.compactor.compacting.Unlock()
	continues := false
	err := l.writer.do(&task{run: func() (err error) { // The task runs after all earlier appends.
		c.replaced, continues, err = l.replacementFor(c.group, c.at)
		return err
	}})
	if err != nil {
		return out.abandon(err)
	}
	if err := l.finishCheckpoint(c, out); err != nil {
		return err
	}
	return l.writer.do(&task{run: func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		g := l.mu.group(c.group)
		if continues {
			l.mu.advanceFloor(g, c.at, c.replaced)
		} else {
			l.mu.replaceLog(g, c.at, c.replaced)
			g.writeLast = c.at.Index
		}
		return nil
	}})
}

// replacementFor decides whether a checkpoint at a position continues the group's log or replaces
// it. It also returns a list of replacements. Each describes the log records that one checkpoint has
// made invalid. If this checkpoint replaces the log, its own replacement is the last element. The
// other elements come from earlier checkpoints: each checkpoint repeats an earlier replacement as
// long as the invalid records may still be on disk.
func (l *Log) replacementFor(id entry.GroupID, at entry.Position) (replaced []replacement, continues bool, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	g := l.mu.groups[id]
	if g == nil {
		g = newGroup(id)
	}
	if at.Index < g.floor.Index || (at.Index == g.floor.Index && at != g.floor) {
		return nil, false, fmt.Errorf("log: checkpoint of group %d at %v is behind the group's floor %v", id, at, g.floor)
	}
	from := uint64(math.MaxUint64)
	if term, ok := g.term(at.Index); ok && term == at.Term {
		continues = true
	} else {
		from = min(g.committed(), at.Index) + 1
	}
	for _, r := range g.replaced {
		if r.from == 0 || (r.before > l.mu.segments[0].first && r.from < from) {
			replaced = append(replaced, r)
		}
	}
	if !continues {
		tail := l.mu.tail()
		replaced = append(replaced, replacement{from: from, before: tail.first + tail.count})
	}
	return replaced, continues, nil
}

// begin writes the header and the state to a temporary file.
func (c *checkpoint) begin(system files.System, write func(io.Writer) error) (*checksumWriter, error) {
	f, err := files.Create(system, c.path+temporarySuffix, filePerms)
	if err != nil {
		return nil, err
	}
	out := &checksumWriter{files: system, file: f, out: bufio.NewWriterSize(&syncingWriter{file: f}, checkpointBuffer)}
	if err := c.encodeState(out, write); err != nil {
		return nil, out.abandon(err)
	}
	return out, nil
}

// finishCheckpoint writes the end of the file and renames it, which makes the checkpoint take effect.
func (l *Log) finishCheckpoint(c *checkpoint, out *checksumWriter) error {
	if err := c.rename(l.files, out); err != nil {
		return err
	}
	err := l.files.SyncDirectory(filepath.Dir(c.path))
	if err != nil {
		// The rename may or may not be durable. Only the next Open can find out, so stop the log.
		l.fail(fmt.Errorf("log: checkpoint of group %d: %w", c.group, err))
	}
	return err
}

// rename is like finishCheckpoint, but does not make the new name durable. After an error, the checkpoint has
// no effect.
func (c *checkpoint) rename(system files.System, out *checksumWriter) error {
	err := c.encodeTail(out)
	if err == nil {
		err = out.file.SyncData()
	}
	if err != nil {
		return out.abandon(err)
	}
	if err := out.file.Close(); err != nil {
		return errors.Join(err, system.Remove(out.file.Name()))
	}
	return system.Rename(out.file.Name(), c.path)
}

func (c *checkpoint) encodeState(out *checksumWriter, write func(io.Writer) error) error {
	b := binary.LittleEndian.AppendUint32([]byte(checkpointMagic), uint32(c.group))
	b = binary.LittleEndian.AppendUint64(b, c.at.Term)
	b = binary.LittleEndian.AppendUint64(b, c.at.Index)
	if _, err := out.Write(b); err != nil {
		return err
	}
	if err := write(out); err != nil {
		return err
	}
	c.size = out.n - checkpointHeaderSize
	return nil
}

func (c *checkpoint) encodeTail(out *checksumWriter) error {
	var b []byte
	for _, r := range c.replaced {
		b = binary.LittleEndian.AppendUint64(b, r.from)
		b = binary.LittleEndian.AppendUint64(b, r.before)
	}
	stateBytes := binary.LittleEndian.AppendUint64(nil, uint64(c.size))
	b = binary.LittleEndian.AppendUint64(b, checkpointSum(crc32.Update(out.secondSum, crc32.IEEETable, b), stateBytes))
	b = binary.LittleEndian.AppendUint64(b, 0) // So this pair replaces nothing.
	b = append(b, stateBytes...)
	if _, err := out.Write(b); err != nil {
		return err
	}
	if _, err := out.out.Write(binary.LittleEndian.AppendUint32(b[:0], out.sum)); err != nil {
		return err
	}
	return out.out.Flush()
}

// checksumWriter writes a checkpoint file and computes its checksums.
type checksumWriter struct {
	files files.System
	file  files.File
	out   *bufio.Writer
	n     int64

	sum, secondSum uint32
}

// abandon removes the file. It returns the given error, joined with any cleanup errors.
func (w *checksumWriter) abandon(why error) error {
	return errors.Join(why, w.file.Close(), w.files.Remove(w.file.Name()))
}

func (w *checksumWriter) Write(b []byte) (int, error) {
	w.sum = crc32.Update(w.sum, castagnoli, b)
	w.secondSum = crc32.Update(w.secondSum, crc32.IEEETable, b)
	w.n += int64(len(b))
	return w.out.Write(b)
}

// openCheckpointFile reads and verifies a whole checkpoint file, and returns the file
// positioned at the state's first byte. It reports damage as a *DamagedError.
func openCheckpointFile(system files.System, path string) (c checkpoint, _ files.File, err error) {
	f, err := files.Open(system, path)
	if err != nil {
		return checkpoint{}, nil, err
	}
	defer func() {
		if err != nil {
			_ = f.Close() // read-only
		}
	}()
	info, err := f.Stat()
	if err != nil {
		return checkpoint{}, nil, err
	}
	damaged := func(offset int64, reason string) error {
		return &DamagedError{File: path, Offset: offset, Reason: reason}
	}
	if info.Size() < checkpointHeaderSize+checkpointTailSize {
		return checkpoint{}, nil, damaged(info.Size(), "checkpoint is cut off")
	}
	in := bufio.NewReaderSize(f, int(min(info.Size(), checkpointBuffer)))
	header, tail := make([]byte, checkpointHeaderSize), make([]byte, checkpointTailSize)
	if _, err := io.ReadFull(in, header); err != nil {
		return checkpoint{}, nil, err
	}
	sum := crc32.New(castagnoli)
	sum.Write(header)
	size := info.Size() - checkpointHeaderSize - checkpointTailSize
	if _, err := io.CopyN(sum, in, size); err != nil {
		return checkpoint{}, nil, err
	}
	if _, err := io.ReadFull(in, tail); err != nil {
		return checkpoint{}, nil, err
	}
	more := size - int64(binary.LittleEndian.Uint64(tail[replacementSize:])) // bytes of all replacements except the last
	sum.Write(tail[:checkpointTailSize-4])
	if sum.Sum32() != binary.LittleEndian.Uint32(tail[checkpointTailSize-4:]) || string(header[:len(checkpointMagic)]) != checkpointMagic {
		return checkpoint{}, nil, damaged(0, "checkpoint: "+errChecksum.Error())
	}
	h := header[len(checkpointMagic):]
	c = checkpoint{
		path:  path,
		group: entry.GroupID(binary.LittleEndian.Uint32(h)),
		at:    entry.Position{Term: binary.LittleEndian.Uint64(h[4:]), Index: binary.LittleEndian.Uint64(h[12:])},
		size:  size - more,
	}
	if filepath.Base(path) != checkpointName(c.group, c.at) {
		return checkpoint{}, nil, damaged(0, "checkpoint header does not match the file name")
	}
	if more < 0 || more > size || more%replacementSize != 0 {
		return checkpoint{}, nil, damaged(0, "checkpoint state size does not match the file size")
	}
	b := make([]byte, more)
	if _, err := f.ReadAt(b, checkpointHeaderSize+c.size); err != nil {
		return checkpoint{}, nil, err
	}
	for b = append(b, tail[:replacementSize]...); len(b) > 0; b = b[replacementSize:] {
		if r := (replacement{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}); r.before > 0 {
			c.replaced = append(c.replaced, r)
		}
	}
	_, err = f.Seek(checkpointHeaderSize, io.SeekStart)
	return c, f, err
}

// listCheckpoints returns the paths of all checkpoint files. Within a group, the newest comes
// first.
func listCheckpoints(system files.System, dir string) ([]string, error) {
	names, err := system.ReadDir(filepath.Join(dir, checkpointsName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var paths []string
	for k := len(names) - 1; k >= 0; k-- { // ReadDir sorts by name
		if strings.HasSuffix(names[k].Name(), checkpointSuffix) {
			paths = append(paths, filepath.Join(dir, checkpointsName, names[k].Name()))
		}
	}
	return paths, nil
}

// removeCheckpoints removes all checkpoints of a group except for one.
func (l *Log) removeCheckpoints(id entry.GroupID, keep string) error {
	paths, err := listCheckpoints(l.files, l.dir)
	if err != nil {
		return fmt.Errorf("log: checkpoint: %w", err)
	}
	for _, path := range paths {
		if path != keep && strings.HasPrefix(filepath.Base(path), checkpointName(id, entry.Position{})[:11]) {
			if err := l.files.Remove(path); err != nil {
				return fmt.Errorf("log: checkpoint: %w", err)
			}
		}
	}
	return nil
}

// loadCheckpoints sets each group's floor from its newest valid checkpoint. It skips a damaged
// checkpoint. That is safe: if the log needs the checkpoint, the later step that loads the segments
// reports a missing entry. But that step would not notice the loss of a checkpoint that Forget wrote,
// so damage to such a checkpoint is an error.
func (r *recovery) loadCheckpoints() error {
	names, err := r.files.ReadDir(filepath.Join(r.dir, checkpointsName))
	if err != nil {
		return err
	}
	for _, n := range names {
		if strings.HasSuffix(n.Name(), temporarySuffix) {
			if err := r.files.Remove(filepath.Join(r.dir, checkpointsName, n.Name())); err != nil {
				return err
			}
		}
	}
	paths, err := listCheckpoints(r.files, r.dir)
	if err != nil {
		return err
	}
	for _, path := range paths {
		c, f, err := openCheckpointFile(r.files, path)
		if r.mends && errors.Is(err, ErrDamaged) && correctCheckpoint(r.files, path) {
			r.logger.Warn("corrected a flipped bit in a checkpoint: check the disk", "file", path)
			c, f, err = openCheckpointFile(r.files, path)
		}
		if errors.Is(err, ErrDamaged) && !isTombstone(path) {
			r.logger.Error("skipped a damaged checkpoint", "error", err)
			continue
		} else if err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
		r.catalog.restore(c)
	}
	// From now on, the log may drop entries that a checkpoint covers, so the checkpoint's file name must
	// be durable. The process that renamed the file may have died before it synced the directory.
	return r.files.SyncDirectory(filepath.Join(r.dir, checkpointsName))
}

// OpenCheckpoint opens the state of a group's newest checkpoint, after verifying the whole file. It
// returns ErrNoCheckpoint if there is none.
func (l *Log) OpenCheckpoint(id entry.GroupID) (at entry.Position, r io.ReadCloser, err error) {
	floor := l.Floor(id)
	if floor == (entry.Position{}) {
		return floor, nil, fmt.Errorf("%w: group %d", ErrNoCheckpoint, id)
	}
	c, f, err := openCheckpointFile(l.files, filepath.Join(l.dir, checkpointsName, checkpointName(id, floor)))
	if errors.Is(err, fs.ErrNotExist) && l.Floor(id) != floor {
		return l.OpenCheckpoint(id) // A newer checkpoint has just replaced the file.
	} else if err != nil {
		return entry.Position{}, nil, fmt.Errorf("log: checkpoint of group %d: %w", id, err)
	}
	return c.at, &checkpointReader{io.LimitReader(f, c.size), f}, nil
}

type checkpointReader struct {
	io.Reader
	io.Closer
}
