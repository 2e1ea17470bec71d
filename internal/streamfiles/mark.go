package streamfiles

import (
	"cmp"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A group's directory may lie on a volume that is not mounted at a later start. Until a checkpoint, nothing else tells
// that from a crash before the first write. So the group marks its directory before that write, and then registers the
// mark outside the streams. A mark has a random name, so that a volume which the operator has given up doesn't pass for
// its successor. Both are empty directories, which a crash can't leave half written.

const (
	// MarksName names the directory in DATA that registers the marks.
	MarksName  = "streams-in-use"
	markPrefix = "in-use-"
)

func isMark(f fs.DirEntry) bool { return strings.HasPrefix(f.Name(), markPrefix) }

// registeredMarks returns the names of the marks in a data directory's register.
func registeredMarks(system files.System, data string) (map[entry.GroupID]string, error) {
	found, err := system.ReadDir(filepath.Join(data, MarksName))
	marks := make(map[entry.GroupID]string)
	for _, f := range found {
		group, _, _ := strings.Cut(strings.TrimPrefix(f.Name(), markPrefix), "-")
		if g, err := strconv.ParseUint(group, 10, 32); err == nil && isMark(f) {
			marks[entry.GroupID(g)] = f.Name()
		}
	}
	return marks, ignoreMissing(err)
}

// mark makes sure that the group's directory has a registered mark. Its error may be ErrNoRoom. A new mark costs five
// fsyncs of directories.
func (c *Copy) mark() error {
	if c.isMarked.Load() || c.config.MayMark == nil || !c.config.MayMark() {
		return nil
	}
	c.marking.Lock()
	defer c.marking.Unlock()
	system, data := c.config.Files, c.config.Data
	marks, err := registeredMarks(system, data)
	if err == nil && marks[c.config.Group] == "" {
		if c.newMark == "" { // An attempt that finds no room must leave no further mark.
			c.newMark = fmt.Sprintf("%s%d-%016x", markPrefix, c.config.Group, base.RandomID())
		}
		if err = c.makeDurably(filepath.Join(c.dir.root, c.newMark), 3); err == nil {
			err = c.makeDurably(filepath.Join(data, MarksName, c.newMark), 2)
		}
	}
	c.isMarked.Store(err == nil)
	return err
}

// markIfUsed runs before a checkpoint relies on the files. A start may have replayed all writes before it knew the
// format level.
func (c *Copy) markIfUsed() {
	if c.Bytes() > 0 {
		_ = c.mark() // A failed fsync is recorded. A full disk must not prevent a checkpoint, and the next call tries again.
	}
}

// makeDurably creates a directory that lies the given number of levels below DATA.
func (c *Copy) makeDurably(path string, levels int) error {
	if err := c.config.Files.MkdirAll(path, 0o700); err != nil {
		return markNoRoom(err)
	}
	for range levels {
		path = filepath.Dir(path)
		if err := c.config.Files.SyncDirectory(path); err != nil {
			return c.fail(err)
		}
	}
	return nil
}

// FindUnmarked returns the groups whose directories lack their registered marks. It changes nothing.
func FindUnmarked(system files.System, data string) (unmarked []Config, err error) {
	marks, err := registeredMarks(system, data)
	for g, name := range base.InKeyOrder(marks) {
		if _, failure := system.Stat(filepath.Join(Directory(data, g), name)); failure != nil {
			unmarked = append(unmarked, Config{Files: system, Data: data, Group: g})
			err = cmp.Or(err, ignoreMissing(failure))
		}
	}
	return unmarked, err
}

// ForgetMark durably takes a group's mark out of the register. The group's files must not be open.
func ForgetMark(config Config) error {
	system, register := files.OrOS(config.Files), filepath.Join(config.Data, MarksName)
	marks, err := registeredMarks(system, config.Data)
	if err != nil || marks[config.Group] == "" {
		return err
	}
	if err := system.Remove(filepath.Join(register, marks[config.Group])); err != nil {
		return err
	}
	return system.SyncDirectory(register)
}
