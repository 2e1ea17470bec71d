package log

import "github.com/mirrormq/mirrormq/internal/host/files"

// Preallocation. An fsync after a write that grew the file also waits for the file system's
// journal, which all writers on the disk share. Such an fsync takes up to twice as long. To avoid
// that wait, the log writes records over bytes that the file already has:
//   - A new segment reuses the file of a segment that compaction has dropped (spares.go).
//   - After a small batch the writer appends zeros for the next batches. Zeroing a whole segment at
//     once, or ahead of time in the background, was no faster.
//
// Neither old bytes nor zeros can be mistaken for a record (see placeSeed). The unused bytes are
// cut off when the segment ends or the log is closed. After a crash they look like a torn tail,
// which Open cuts off.

const (
	// preallocateBytes is how many zeros are written after a batch of up to maxPreallocateBatch
	// bytes. For a larger batch, waiting for the journal costs less than writing every byte twice,
	// first as a zero and then as data.
	preallocateBytes    = 512 << 10
	maxPreallocateBatch = 64 << 10
	// usualBatchWeight is roughly the number of batches that writer.usualBatch covers.
	usualBatchWeight = 8
	// zeroPage is how many zeros one write call writes. It is small because the kernel may cache the
	// bytes of one call as a unit, and later rewrite the whole unit even if little has changed.
	zeroPage = 4 << 10
)

var zeros [zeroPage]byte

// reuseSpare renames a spare file, if there is one, to the path of a new segment.
func (w *writer) reuseSpare(path string) error {
	spare := w.log.spares.take()
	if spare == "" {
		return nil
	}
	return ignoreMissing(w.log.files.Rename(spare, path)) // An operator may have removed the spare file.
}

// preallocate writes zeros after a small batch that has made the newest segment grow. A small batch
// among large ones gets none, because the next large one would overwrite them all.
func (w *writer) preallocate() error {
	grown := w.written > w.allocated
	w.allocated = max(w.allocated, w.written)
	w.usualBatch += (w.batch.size - w.usualBatch) / usualBatchWeight
	if !grown || max(w.batch.size, w.usualBatch) > maxPreallocateBatch || w.log.options.Fsync != Always {
		return nil
	}
	for end := min(w.written+preallocateBytes, w.batch.limit); w.allocated < end; {
		at := w.allocated
		w.allocated = min(end, at/zeroPage*zeroPage+zeroPage)
		if _, err := w.tail.WriteAt(zeros[:w.allocated-at], at); err != nil {
			return w.trimTail() // The disk may have no space for the zeros but still enough for records.
		}
	}
	return nil
}

// trimTail truncates the newest segment's file to the end of its records.
func (w *writer) trimTail() error {
	if w.allocated <= w.written {
		return nil
	}
	w.allocated = w.written
	return files.Truncate(w.log.files, w.tail.Name(), w.written)
}
