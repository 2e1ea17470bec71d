package machine

import "golang.org/x/sys/unix"

// blockSize returns f_frsize, which is the unit of a file system's block counts. The field f_bsize is
// the preferred transfer size, and may be far larger. It serves only as the fallback for old file
// systems that leave f_frsize at 0.
func blockSize(stat *unix.Statfs_t) int64 {
	if stat.Frsize > 0 {
		return int64(stat.Frsize)
	}
	return int64(stat.Bsize)
}
