// Package baddisk reads around the unreadable sectors of a file, restores them from parity, and finds a flipped bit.
package baddisk

import (
	"errors"
	"io"
	"syscall"
)

const sectorBytes = 512

// IsUnreadable reports whether a read has failed because the disk can't supply the bytes.
func IsUnreadable(err error) bool { return errors.Is(err, syscall.EIO) }

// Reader reads a file, and returns zeros for its unreadable sectors. So its caller must verify a checksum.
type Reader struct {
	File io.ReaderAt
	// Unreadable counts the sectors that were replaced by zeros.
	Unreadable int
}

// ReadAt implements io.ReaderAt. After an I/O error it reads each sector by itself.
func (r *Reader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := r.File.ReadAt(b, offset)
	for IsUnreadable(err) || (err == nil && n < len(b)) {
		at := offset + int64(n)
		sector := b[n:min(len(b), n+sectorBytes-int(at%sectorBytes))]
		var read int
		read, err = r.File.ReadAt(sector, at)
		if IsUnreadable(err) {
			clear(sector)
			r.Unreadable++
			read, err = len(sector), nil
		}
		n += read
	}
	return n, err
}
