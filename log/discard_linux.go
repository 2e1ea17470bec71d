package log

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// discard releases b's memory to the system until the next write to b. The content is lost.
func discard(b []byte) {
	page := uintptr(os.Getpagesize())
	begin := uintptr(unsafe.Pointer(unsafe.SliceData(b)))
	skipped := -begin & (page - 1)
	if whole := (uintptr(len(b)) - min(skipped, uintptr(len(b)))) &^ (page - 1); whole > 0 {
		_ = unix.Madvise(b[skipped:skipped+whole], unix.MADV_DONTNEED) // On error the pages stay in memory.
	}
}
