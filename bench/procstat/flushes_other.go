//go:build !linux

package procstat

// Flushes returns -1, because only Linux tells how often a disk has flushed its cache.
func Flushes(string) int64 { return -1 }
