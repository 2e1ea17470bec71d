//go:build unix

package files

import (
	"errors"
	"io/fs"
	"math"
	"syscall"

	"golang.org/x/sys/unix"
)

func volumeOf(dir string) (Volume, error) {
	var file unix.Stat_t
	var system unix.Statfs_t
	if err := errors.Join(unix.Stat(dir, &file), unix.Statfs(dir, &system)); err != nil {
		return Volume{}, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	v := Volume{Device: uint64(file.Dev)}
	if uint64(system.Files) < math.MaxInt64 { // Some file systems report -1 for no limit.
		v.Inodes, v.FreeInodes = int64(system.Files), int64(system.Ffree)
	}
	return v, nil
}

// IsSparse reports whether a file takes much less disk space than its size.
func IsSparse(info fs.FileInfo) bool {
	const blockBytes = 512
	stat, isKnown := info.Sys().(*syscall.Stat_t)
	return isKnown && int64(stat.Blocks)*blockBytes < info.Size()/2
}

// IsOtherVolume reports whether Rename has failed because its paths lie in different file systems.
func IsOtherVolume(err error) bool { return errors.Is(err, syscall.EXDEV) }
