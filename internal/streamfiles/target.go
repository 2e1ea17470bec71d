package streamfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// targetFile holds a target. It outlasts CatchUp, because the group stores that checkpoint only after Reset.
const targetFile = "catch-up"

// target describes the checkpoint whose segments CatchUp fetches. It is zero if no catch-up has begun.
type target struct {
	index uint64
	// firsts holds the first offset of each stream that has segments. A missing segment before it is no loss.
	firsts map[entry.QueueID]uint64
}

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

func (c *Copy) targetPath() string { return filepath.Join(c.directory(), targetFile) }

func (c *Copy) writeTarget(streams Streams, index uint64) error {
	if err := c.config.Files.MkdirAll(c.directory(), 0o700); err != nil {
		return err
	}
	return files.WriteAtomically(c.config.Files, c.targetPath(), encodeTarget(streams, index))
}

// readTarget returns the target of the last catch-up that has begun. Without its file, the fetching begins anew,
// and the removed segments count as damage. So an error only warns.
func (c *Copy) readTarget() (t target) {
	text, err := files.ReadFile(c.config.Files, c.targetPath())
	if err == nil {
		t, err = parseTarget(string(text))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.config.Logger.Warn("can't resume a stream's catch-up, so it begins anew", "file", c.targetPath(), "err", err)
	}
	return t
}

// DropTarget durably ends a catch-up. If a loss of power brought it back, Open would trust its files again.
// Only a caller of OpenAlone needs it, after it has stored its checkpoint.
func (c *Copy) DropTarget() error {
	err := c.config.Files.Remove(c.targetPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return c.config.Files.SyncDirectory(c.directory())
}

// dropped returns how many of a stream's oldest segments the catch-up to t has removed. After a loss of power,
// some of them may be back.
func (c *Copy) dropped(t target, q entry.QueueID, s *chunks.Stream) (n int) {
	first, keepsAny := t.firsts[q]
	for i, g := range s.Segments {
		if keepsAny && g.First >= first {
			break
		}
		if c.isAbsent(segmentKey{q, g.First}) {
			n = i + 1
		}
	}
	return n
}

// Dropped returns how many of each stream's oldest segments an interrupted catch-up has removed from a stopped
// broker. It takes the lists and the index of the group's own checkpoint.
func Dropped(config Config, streams Streams, index uint64) map[entry.QueueID]int {
	c := &Copy{config: config}
	if t := c.readTarget(); t.index > index {
		return c.droppedOfAll(t, streams)
	}
	return nil
}

// Absent is like Dropped, for lists that any number of finished catch-ups have outdated.
func Absent(config Config, streams Streams) map[entry.QueueID]int {
	return (&Copy{config: config}).droppedOfAll(target{}, streams)
}

func (c *Copy) droppedOfAll(t target, streams Streams) map[entry.QueueID]int {
	dropped := make(map[entry.QueueID]int)
	for q, s := range streams {
		dropped[q] = c.dropped(t, q, s)
	}
	return dropped
}

// ofStoppedBroker returns a Copy that can only look at its files.
func ofStoppedBroker(data string, group entry.GroupID) *Copy {
	config := Config{Files: files.OS, Data: data, Group: group, Logger: slog.New(slog.DiscardHandler)}
	return &Copy{config: config, large: newLargeChunks()}
}
