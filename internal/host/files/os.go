package files

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/machine"
)

// OS is the file system of the operating system.
var OS System = osSystem{}

type osSystem struct{}

func (osSystem) OpenFile(path string, flag int, perm fs.FileMode) (File, error) {
	f, err := openFile(path, flag, perm)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osSystem) Rename(from, to string) error { return os.Rename(from, to) }

func (osSystem) Remove(path string) error { return os.Remove(path) }

func (osSystem) MkdirAll(dir string, perm fs.FileMode) error { return os.MkdirAll(dir, perm) }

func (osSystem) ReadDir(dir string) ([]fs.DirEntry, error) { return os.ReadDir(dir) }

func (osSystem) Stat(path string) (fs.FileInfo, error) { return os.Stat(path) }

func (osSystem) SyncDirectory(dir string) error { return base.SyncDirectory(dir) }

func (osSystem) Touch(path string, now time.Time) error { return os.Chtimes(path, now, now) }

func (osSystem) FreeSpace(dir string) (int64, error) { return machine.FreeDisk(dir) }

func (osSystem) Volume(dir string) (Volume, error) { return volumeOf(dir) }

func (osSystem) CanWrite(dir string) error { return machine.CanWrite(dir) }

func (osSystem) AvoidCopyOnWrite(dir string) error { return avoidCopyOnWrite(dir) }

// osFile holds only a pointer, so it becomes a File without an allocation.
type osFile struct{ *os.File }

func (f osFile) Allocate(size int64) error { return allocate(f.File, size) }

func (f osFile) SyncData() error { return syncData(f.File) }

func (f osFile) StartWriteBack(from, to int64) { startWriteBack(f.File, from, to) }

func (f osFile) Lock(shared bool) error {
	err := lockFile(f.File, shared)
	if errors.Is(err, errLockHeld) {
		return ErrLocked
	}
	return err
}
