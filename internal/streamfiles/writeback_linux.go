package streamfiles

import (
	"os"

	"golang.org/x/sys/unix"
)

// startWriteBack makes the disk begin to write a range of the file, and doesn't wait for the end. It promises
// nothing, and leaves any error for the next fsync to report.
func startWriteBack(f *os.File, from, to uint64) {
	_ = unix.SyncFileRange(int(f.Fd()), int64(from), int64(to-from), unix.SYNC_FILE_RANGE_WRITE)
}
