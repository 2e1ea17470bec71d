//go:build !linux

package handover

import "io"

// AwaitHandover reports whether an Output has written the next input of r. Only Linux can tell.
func AwaitHandover(io.Reader) bool { return false }
