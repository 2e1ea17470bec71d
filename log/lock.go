package log

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

const lockName = "lock"

// lockDirectory locks the data directory. The kernel releases the lock when the process
// ends. Readers of a stopped log ask for a shared lock. They treat a directory without a lock
// file as unlocked.
func lockDirectory(system files.System, dir string, shared bool) (files.File, error) {
	path, flags := filepath.Join(dir, lockName), os.O_CREATE|os.O_RDWR
	if shared {
		flags = os.O_RDONLY
	}
	f, err := system.OpenFile(path, flags, filePerms)
	if shared && errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("log: lock: %w", err)
	}
	if err := f.Lock(shared); err != nil {
		_ = f.Close()
		if errors.Is(err, files.ErrLocked) {
			return nil, fmt.Errorf("%w: %s", ErrLocked, dir)
		}
		return nil, fmt.Errorf("log: lock %s: %w", path, err)
	}
	return f, nil
}
