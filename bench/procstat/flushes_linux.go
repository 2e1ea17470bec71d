package procstat

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Flushes returns how often the disk that holds path has flushed its cache, or -1 if that is unknown. Each fsync of any
// process asks for a flush, but concurrent ones may share it. A disk without a volatile cache counts none.
func Flushes(path string) int64 {
	var file unix.Stat_t
	if unix.Stat(path, &file) != nil {
		return -1
	}
	device := uint64(file.Dev)
	return flushesOf(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
}

// flushesOf reads a block device's folder in sysfs (Linux's Documentation/block/stat.rst).
func flushesOf(device string) int64 {
	const flushField = 15
	folder, err := filepath.EvalSymlinks(device)
	if err != nil {
		return -1
	}
	if _, err := os.Stat(filepath.Join(folder, "partition")); err == nil {
		folder = filepath.Dir(folder) // Only the whole disk counts flushes.
	}
	stat, _ := os.ReadFile(filepath.Join(folder, "stat")) // After an error there are no fields.
	fields := strings.Fields(string(stat))
	if len(fields) <= flushField {
		return -1
	}
	flushes, err := strconv.ParseInt(fields[flushField], 10, 64)
	if err != nil {
		return -1
	}
	return flushes
}
