package log

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// condemnedName is a file that holds the reason why the log must not be used again.
const condemnedName = "condemned"

// Condemn makes every later Open report damage, with the given reason. Call it when another broker has
// proved that the log lacks entries, which the log's own files can't show.
func (l *Log) Condemn(reason string) error {
	return writeAtomically(l.files, filepath.Join(l.dir, condemnedName), []byte(reason+"\n"))
}

// checkNotCondemned returns a *DamagedError if Condemn was called for the log in dir.
func checkNotCondemned(system files.System, dir string) error {
	path := filepath.Join(dir, condemnedName)
	reason, err := files.ReadFile(system, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return &DamagedError{File: path, Reason: "an earlier run has found: " + strings.TrimSpace(string(reason))}
}
