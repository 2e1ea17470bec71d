package log

import (
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

var (
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("log: closed")
	// ErrLocked is returned by Open, Inspect and Verify if another process, or another Log in this
	// process, has the data directory open.
	ErrLocked = errors.New("log: data directory is in use by another process")
	// ErrNotFound is returned for an entry that the log does not have: it was never
	// appended, was discarded by a conflict, or was released and is covered by a
	// checkpoint.
	ErrNotFound = entry.ErrNotFound
	// ErrNoCheckpoint is returned if a group has no valid checkpoint.
	ErrNoCheckpoint = errors.New("log: no checkpoint")
	// ErrDamaged matches every *DamagedError with errors.Is.
	ErrDamaged = errors.New("log: damaged")
	// errInvalidAppend reports an append that would leave a gap, begins below the floor (the position
	// of the group's checkpoint), or has an entry that can't be encoded as a record. Such an append
	// stops the log, with an error that wraps errInvalidAppend. Refill also returns this error for an
	// entry that can't be encoded, but does not stop the log, since the entry came from another broker.
	errInvalidAppend = errors.New("log: invalid append")
)

// DamagedError reports bytes that were durable and have changed. The replica must not vote or serve
// with such a log. It needs a new incarnation (raft identity), and must copy the data from its peers.
type DamagedError struct {
	File   string // path of the damaged or missing file
	Offset int64  // byte offset in the file; 0 if the damage concerns the whole file
	Reason string
}

// Missing returns the error for a directory that has held a log, and has none now.
func Missing(dir string) error { return &DamagedError{File: dir, Reason: "the log is missing"} }

// Error names the file and the offset.
func (e *DamagedError) Error() string {
	return fmt.Sprintf("log: damaged: %s at offset %d: %s", e.File, e.Offset, e.Reason)
}

// Is makes errors.Is(err, ErrDamaged) true.
func (e *DamagedError) Is(target error) bool { return target == ErrDamaged }

var errChecksum = errors.New("checksum does not match")
