//go:build !linux && !windows

package machine

import "golang.org/x/sys/unix"

// blockSize returns the unit of a file system's block counts.
func blockSize(stat *unix.Statfs_t) int64 { return int64(stat.Bsize) }
