package files

import (
	"os"

	"golang.org/x/sys/windows"
)

// errLockHeld is returned by lockFile if another process holds the lock.
var errLockHeld error = windows.ERROR_LOCK_VIOLATION

func lockFile(f *os.File, shared bool) error {
	how := uint32(windows.LOCKFILE_FAIL_IMMEDIATELY | windows.LOCKFILE_EXCLUSIVE_LOCK)
	if shared {
		how = windows.LOCKFILE_FAIL_IMMEDIATELY
	}
	return windows.LockFileEx(windows.Handle(f.Fd()), how, 0, 1, 0, &windows.Overlapped{})
}
