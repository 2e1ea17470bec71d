package disks

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/host/files"
)

// forgetfulDisk loses the writes to streams as Linux does: only a file that is open remembers the error.
type forgetfulDisk struct {
	files.System

	mu     sync.Mutex
	open   map[string]int // the descriptors of each segment
	failed map[string]bool
}

type forgetfulFile struct {
	files.File
	disk *forgetfulDisk
}

func (d *forgetfulDisk) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	f, err := d.System.OpenFile(path, flag, perm)
	if err != nil || filepath.Ext(path) != ".segment" {
		return f, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open[path]++
	return forgetfulFile{f, d}, nil
}

func (f forgetfulFile) Close() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.disk.open[f.Name()]--
	if f.disk.open[f.Name()] == 0 {
		delete(f.disk.failed, f.Name())
	}
	return f.File.Close()
}

func (f forgetfulFile) Sync() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.disk.failed[f.Name()] {
		return syscall.EIO
	}
	return f.File.Sync()
}

// loseWrites lets the write-back of all segments fail, and reclaims their cache.
func (d *forgetfulDisk) loseWrites(t *testing.T) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for path, descriptors := range d.open {
		size := bt.ValueOf[fs.FileInfo](t)(os.Stat(path)).Size()
		bt.Must(t, os.WriteFile(path, make([]byte, size), 0o600))
		d.failed[path] = descriptors > 0
	}
}

func TestAFailedWriteBackOfAStreamLosesNothing(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	disk := &forgetfulDisk{System: files.OS, open: map[string]int{}, failed: map[string]bool{}}
	b := start(t, data, disk)
	c := bt.NewClient(t, b)
	c.Declare("s", asStream)
	c.PublishRange("s", 0, 100)
	expectStream(t, b, "s", 100)
	disk.loseWrites(t)
	if stop(b) == nil && len(b.Failed()) == 0 {
		t.Error("the broker has reported no error, want that of the lost writes")
	}
	expectStream(t, start(t, data, nil), "s", 100)
}
