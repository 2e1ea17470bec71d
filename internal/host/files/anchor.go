package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// ErrDisplaced is returned by Anchor.Check.
var ErrDisplaced = errors.New("was deleted or replaced while the broker was running")

// Anchor remembers which file or directory a path has named. An open file stays usable after it has lost its name, so
// no write or sync would reveal that loss.
type Anchor struct {
	path string
	info fs.FileInfo
	pin  File // may be nil
}

// NewAnchor returns an anchor for a path that exists. Until Close, it keeps the file open if the system allows that.
// Otherwise the file system could give the file's number to another file, or the file another number.
func NewAnchor(s System, path string) (*Anchor, error) {
	pin, err := Open(s, path)
	if err != nil {
		pin = nil
	}
	a := &Anchor{path: path, pin: pin}
	if a.info, err = s.Stat(path); err != nil {
		a.Close()
		return nil, err
	}
	return a, nil
}

// AnchorOf returns an anchor for a file that the caller keeps open. It needs no Close.
func AnchorOf(f File, info fs.FileInfo) *Anchor { return &Anchor{path: f.Name(), info: info} }

// Check returns ErrDisplaced, with the path, if that names nothing or something else now. It ignores other failures,
// which prove nothing.
func (a *Anchor) Check(s System) error {
	now, err := s.Stat(a.path)
	isGone := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
	isComparable := os.SameFile(a.info, a.info) // SameFile is false for any description that package os has not made.
	if isGone || (err == nil && isComparable && !os.SameFile(a.info, now)) {
		return fmt.Errorf("%s %w", a.path, ErrDisplaced)
	}
	return nil
}

// Close closes the anchor's file.
func (a *Anchor) Close() {
	if a.pin != nil {
		_ = a.pin.Close() // read-only
	}
}
