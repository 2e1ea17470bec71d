//go:build !linux

package log

// discard does nothing on this platform: the memory is released when b is garbage collected.
func discard([]byte) {}
