//go:build unix

package processors

import (
	"os"
	"syscall"
)

// reexec re-executes the program. It returns only if that fails.
func reexec() {
	if path, err := os.Executable(); err == nil {
		_ = syscall.Exec(path, os.Args, os.Environ()) // On failure the program continues unchanged.
	}
}
