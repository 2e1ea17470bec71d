//go:build !windows

package base

import (
	"errors"
	"os"
)

// SyncDirectory makes a directory's entries durable.
func SyncDirectory(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
