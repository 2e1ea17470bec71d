//go:build unix

package processors

import (
	"os"
	"syscall"
)

// again re-executes the program. It returns only if that fails.
func again() {
	if path, err := os.Executable(); err == nil {
		_ = syscall.Exec(path, os.Args, os.Environ()) // On failure the program continues unchanged.
	}
}
