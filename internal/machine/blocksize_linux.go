package machine

import "golang.org/x/sys/unix"

// blockSize returns the unit of a file system's block counts, which is f_frsize. f_bsize is the
// preferred transfer size, and may be far larger. It is only the fallback for old file systems that
// leave f_frsize 0.
func blockSize(stat *unix.Statfs_t) int64 {
	if stat.Frsize > 0 {
		return int64(stat.Frsize)
	}
	return int64(stat.Bsize)
}
