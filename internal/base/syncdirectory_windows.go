package base

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// SyncDirectory makes a directory's entries durable. Windows syncs only handles that are open for
// writing, and opening a directory that way requires FILE_FLAG_BACKUP_SEMANTICS.
func SyncDirectory(path string) error {
	dir, err := os.OpenFile(path, os.O_RDWR|windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
