package streamfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A catch-up (CatchUp) fetches the chunks that another broker's checkpoint lists. That checkpoint is its target.
//
// A catch-up changes the files before the group stores the checkpoint to which they belong. After a crash in
// between, the files don't fit the group's own checkpoint: old segments are gone, and new ones exist. So a catch-up
// records its target in a file. Open then keeps the new segments, and doesn't take the removed ones for damage.
//
// The file passes these steps:
//
//  1. CatchUp writes it after it has removed the old segments, and before it fetches any chunk.
//  2. The group stores the target's checkpoint. The file stays, but the checkpoint has reached the target's index.
//  3. The next Open compares the two indexes. If the target's is higher, the process has ended before step 2, and Open
//     leaves the segments as they are (Copy.resume). Otherwise Open deletes the file.

// targetFile holds a target. It outlasts CatchUp, because the group stores the target's checkpoint only later, after
// Copy.Reset.
const targetFile = "catch-up"

// target describes the checkpoint whose segments CatchUp fetches. It is zero if no catch-up has begun.
type target struct {
	index uint64
	// firsts holds the first offset of each stream that has segments. The catch-up removes the segments before that
	// offset on purpose.
	firsts map[entry.QueueID]uint64
}

// keeps reports whether the catch-up to t leaves a stream's segment in place. The zero target keeps none.
func (t target) keeps(key segmentKey) bool {
	first, hasSegments := t.firsts[key.queue]
	return hasSegments && key.first >= first
}

// encodeTarget returns the text of targetFile. The first line has the index. Each further line has a stream's id in
// hexadecimal, and its first offset.
func encodeTarget(streams Streams, index uint64) []byte {
	text := strconv.AppendUint(nil, index, 10)
	for q, s := range base.InKeyOrder(streams) {
		if len(s.Segments) > 0 {
			text = fmt.Appendf(text, "\n%x %d", uint64(q), s.Segments[0].First)
		}
	}
	return text
}

func parseTarget(text string) (target, error) {
	lines := strings.Split(text, "\n")
	index, err := strconv.ParseUint(lines[0], 10, 64)
	if err != nil {
		return target{}, err
	}
	firsts := make(map[entry.QueueID]uint64)
	for _, line := range lines[1:] {
		var q, first uint64
		if _, err := fmt.Sscanf(line, "%x %d", &q, &first); err != nil {
			return target{}, fmt.Errorf("the line %q: %w", line, err)
		}
		firsts[entry.QueueID(q)] = first
	}
	return target{index, firsts}, nil
}

func (d *directory) targetPath() string { return filepath.Join(d.root, targetFile) }

func (d *directory) writeTarget(streams Streams, index uint64) error {
	if err := d.files.MkdirAll(d.root, 0o700); err != nil {
		return err
	}
	return files.WriteAtomically(d.files, d.targetPath(), encodeTarget(streams, index))
}

// readTarget returns the target of the last catch-up that has begun. If the file can't be read, it only warns, and
// returns the zero target. That is safe: the fetching begins anew, and the removed segments count as damage.
func (d *directory) readTarget() (t target) {
	text, err := files.ReadFile(d.files, d.targetPath())
	if err == nil {
		t, err = parseTarget(string(text))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.logger.Warn("can't resume a stream's catch-up, so it begins anew", "file", d.targetPath(), "err", err)
	}
	return t
}

// DropTarget deletes the target's file durably. If a loss of power brought that file back, Open could take the
// catch-up for unfinished, and keep chunks that the group's checkpoint doesn't list. Open itself drops a target that
// the group's checkpoint has reached. A caller of OpenAlone must call DropTarget after it has stored its checkpoint.
func (c *Copy) DropTarget() error { return c.dir.dropTarget() }

// DropTarget is like Copy.DropTarget, for files that are not open.
func DropTarget(config Config) error { return newDirectory(config).dropTarget() }

func (d *directory) dropTarget() error {
	err := d.files.Remove(d.targetPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return d.files.SyncDirectory(d.root)
}

// dropped returns how many of a stream's oldest segments count as removed by the catch-up to t. s is the stream as the
// group's own, older checkpoint lists it.
//
// It looks only at the segments that t no longer has. Their files may still exist: the catch-up may have stopped before
// it removed them, and a loss of power may have brought some removed files back. So the count includes the newest of
// those segments whose file is missing, and all older ones. In this example, t begins at offset 300, and the result
// is 2:
//
//	first offset   file      verdict
//	0              exists    removed, because the next one is
//	100            missing   removed
//	200            exists    kept
//	300            missing   not examined: t has this segment, so the catch-up hasn't removed it
func (d *directory) dropped(t target, q entry.QueueID, s *chunks.Stream) (n int) {
	for i, g := range s.Segments {
		key := segmentKey{q, g.First}
		if t.keeps(key) {
			break
		}
		if d.isAbsent(key) {
			n = i + 1
		}
	}
	return n
}

// Dropped returns how many of each stream's oldest segments an interrupted catch-up has removed from a stopped
// broker. It takes the lists of segments and the log index of the group's own checkpoint.
func Dropped(config Config, streams Streams, index uint64) map[entry.QueueID]int {
	d := newDirectory(config)
	if t := d.readTarget(); t.index > index {
		return d.droppedOfAll(t, streams)
	}
	return nil
}

func (d *directory) droppedOfAll(t target, streams Streams) map[entry.QueueID]int {
	dropped := make(map[entry.QueueID]int)
	for q, s := range streams {
		dropped[q] = d.dropped(t, q, s)
	}
	return dropped
}
