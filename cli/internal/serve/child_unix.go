//go:build unix

package serve

import (
	"os"
	"syscall"
)

// askToStop asks a process to exit cleanly, even if it is paused (kill -STOP). Errors are ignored:
// they mean that the process has already exited.
func askToStop(p *os.Process) {
	_ = p.Signal(syscall.SIGTERM)
	_ = p.Signal(syscall.SIGCONT)
}

// isRunning reports whether a process exists and may be stopped by the current process.
func isRunning(p *os.Process) bool { return p.Signal(syscall.Signal(0)) == nil }
