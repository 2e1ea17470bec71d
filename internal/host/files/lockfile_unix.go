//go:build unix

package files

import (
	"os"
	"syscall"
)

// errLockHeld is returned by lockFile if another process holds the lock.
var errLockHeld error = syscall.EWOULDBLOCK

func lockFile(f *os.File, shared bool) error {
	how := syscall.LOCK_EX
	if shared {
		how = syscall.LOCK_SH
	}
	return syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB)
}
