//go:build unix

package ui

import (
	"io"

	"golang.org/x/sys/unix"
)

// inForeground reports whether this command is the foreground job of the terminal w. It returns
// false if w is the terminal of another session.
func inForeground(w io.Writer) bool {
	f, ok := w.(interface{ Fd() uintptr })
	if !ok {
		return false
	}
	group, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}
