package ui

import "io"

// inForeground returns true: a Windows console has no background jobs.
func inForeground(io.Writer) bool { return true }
