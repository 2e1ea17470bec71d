package log

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

const incarnationName = "incarnation"

// loadIncarnation reads the incarnation of a data directory: the random id that gives the broker its
// identity in raft. It returns 0 if the directory has none.
func loadIncarnation(system files.System, dir string) (uint64, error) {
	path := filepath.Join(dir, incarnationName)
	b, err := files.ReadFile(system, path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	text := strings.TrimSuffix(string(b), "\n")
	id, err := strconv.ParseUint(text, 16, 64)
	if err != nil || id == 0 || len(text) != 16 {
		return 0, &DamagedError{File: path, Reason: fmt.Sprintf("%q is not an incarnation of 16 hexadecimal digits", text)}
	}
	return id, nil
}

// incarnationOfLog is like loadIncarnation, but reports damage if a log exists without an
// incarnation: the broker must not vote with an old log under a new raft id.
func incarnationOfLog(system files.System, dir string) (uint64, error) {
	id, err := loadIncarnation(system, dir)
	if err != nil || id != 0 {
		return id, err
	}
	missing := &DamagedError{File: filepath.Join(dir, incarnationName), Reason: "missing, although the directory holds a log"}
	if _, err := system.Stat(filepath.Join(dir, syncedEndName)); err == nil {
		return 0, missing
	}
	for _, name := range []string{segmentsName, checkpointsName} {
		names, err := system.ReadDir(filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
		if slices.ContainsFunc(names, func(e fs.DirEntry) bool { return e.Name() != files.LostAndFound }) {
			return 0, missing
		}
	}
	return 0, nil
}

// makeIncarnation generates a random incarnation for a new data directory and writes it.
func makeIncarnation(system files.System, dir string) (uint64, error) {
	var id uint64
	for id == 0 {
		var b [8]byte
		if _, err := rand.Read(b[:]); err != nil {
			return 0, err
		}
		id = binary.LittleEndian.Uint64(b[:])
	}
	return id, writeAtomically(system, filepath.Join(dir, incarnationName), fmt.Appendf(nil, "%016x\n", id))
}
