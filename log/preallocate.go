package log

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// Preallocation. An fsync after a write that grew the file also waits for the file system's
// journal, which all writers on the disk share. That takes up to twice as long. So records
// overwrite bytes that the file already has:
//   - A new segment reuses the file of a dropped one (spares.go).
//   - After a small batch the writer appends zeros for the next batches. Zeroing a whole segment at
//     once, or ahead of time in the background, was no faster.
//
// Neither old bytes nor zeros can be mistaken for a record (see placeSeed). The unused bytes are
// cut off when the segment ends or the log is closed. After a crash they look like a torn tail,
// which Open cuts off.

const (
	// preallocateBytes is how many zeros are written after a batch of up to
	// maxPreallocateBatch bytes. For a larger batch the journal costs less than writing
	// everything twice.
	preallocateBytes    = 512 << 10
	maxPreallocateBatch = 64 << 10
	// zeroPage is how many zeros one call writes. The kernel may cache the bytes of one call as a
	// unit, and later rewrite the whole unit even if little has changed.
	zeroPage = 4 << 10
)

var zeros [zeroPage]byte

// moveToSpare moves the newest segment, which has just begun, to a spare file.
func (w *writer) moveToSpare(path string) error {
	library := w.wal.tailFile()
	if library == nil {
		return nil
	}
	spare := w.log.spares.take()
	if spare == "" {
		return nil
	}
	f, err := openFile(spare, os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if _, err := io.Copy(w.log.files.writer(f), io.NewSectionReader(*library, 0, w.cursor.size)); err != nil {
		return errors.Join(err, f.Close())
	}
	fresh := *library
	*library = f // positioned at the end of the copy
	// Windows can't replace a file that the library has open.
	if err := fresh.Close(); err != nil {
		return err
	}
	return w.log.files.rename(spare, path)
}

// preallocate writes zeros after a small batch that has made the newest segment grow.
func (w *writer) preallocate() error {
	grown := w.cursor.size > w.allocated
	w.allocated = max(w.allocated, w.cursor.size)
	n := min(preallocateBytes, w.cursor.limit-w.cursor.size)
	if !grown || n <= 0 || w.bytes > maxPreallocateBatch || w.log.options.Fsync != Always || w.wal.tailFile() == nil {
		return nil
	}
	out := w.log.files.writer(w.tail)
	for end := w.cursor.size + n; w.allocated < end; {
		page := min(end, w.allocated/zeroPage*zeroPage+zeroPage) - w.allocated
		if _, err := out.WriteAt(zeros[:page], w.allocated); err != nil {
			// The disk may have no space for the zeros but still enough for records.
			w.allocated += page
			return w.truncateTail(w.cursor.size)
		}
		w.allocated += page
	}
	return nil
}

// truncateTail cuts the newest segment's file off at size, if it is longer.
func (w *writer) truncateTail(size int64) error {
	if w.allocated <= size {
		return nil
	}
	if err := w.log.files.truncate(w.tail.Name(), size); err != nil {
		return fmt.Errorf("log: write: %w", err)
	}
	w.allocated = size
	return nil
}
