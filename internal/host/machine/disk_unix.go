//go:build !windows

package machine

import (
	"math"

	"golang.org/x/sys/unix"
)

// FreeDisk returns how many bytes a process may still write to dir's file system.
func FreeDisk(dir string) (int64, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return 0, err
	}
	return int64(stat.Bavail) * blockSize(&stat), nil
}

// CanWrite returns nil if this process may create files in dir.
func CanWrite(dir string) error { return unix.Access(dir, unix.W_OK|unix.X_OK) }

// FileLimit returns how many files the process may have open, or 0 if unknown.
func FileLimit() int64 {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int64(min(uint64(limit.Cur), math.MaxInt64))
}
