package storagetest

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const (
	// roomBytes is the size of the memory that backs a device.
	roomBytes = 144 << 20
	// deviceBytes is the device size that the file system sees.
	deviceBytes = 128 << 20
	// The first metadataBytes of the device are allocated up front, so that the file system can always
	// write its journal. A failed journal write would break the file system permanently, which is not
	// the fault under test.
	metadataBytes = 10 << 20
)

var fileSystem = flag.String("filesystem", "ext4", "file system to test: ext4 or btrfs")

// device is a file system on a sparse file that is stored in memory.
type device struct {
	dir   string // the mount point
	image string
	room  string // the directory that holds the image
}

// newDevice makes and mounts a device. It ends the test if this machine does not allow that.
func newDevice(t *testing.T) *device {
	t.Helper()
	base := t.TempDir()
	d := &device{dir: filepath.Join(base, "disk"), room: filepath.Join(base, "room")}
	d.image = filepath.Join(d.room, "image")
	for _, dir := range []string{d.dir, d.room} {
		testsupport.Must(t, os.Mkdir(dir, 0o755))
	}
	if os.Getuid() != 0 {
		testsupport.Impossible(t, "mounting file systems needs root")
	}
	if err := syscall.Mount("tmpfs", d.room, "tmpfs", 0, fmt.Sprintf("size=%d", roomBytes)); err != nil {
		testsupport.Impossible(t, fmt.Sprintf("no tmpfs can be mounted: %v", err))
	}
	unmountAtEnd(t, d.room)
	image, err := os.Create(d.image)
	if err == nil {
		err = errors.Join(image.Truncate(deviceBytes), image.Close())
	}
	testsupport.Must(t, err)
	options := map[string][]string{
		"ext4": {
			"-q", "-F", "-b", "4096", "-m", "0", "-N", "4096", "-J", "size=8",
			"-E", "packed_meta_blocks=1,lazy_itable_init=0,lazy_journal_init=0,nodiscard", d.image,
		},
		"btrfs": {"-q", "-f", "-K", d.image},
	}[*fileSystem]
	if out, err := exec.Command("mkfs."+*fileSystem, options...).CombinedOutput(); err != nil {
		testsupport.Impossible(t, fmt.Sprintf("mkfs.%s: %v: %s", *fileSystem, err, out))
	}
	if image, err = os.OpenFile(d.image, os.O_RDWR, 0); err == nil {
		err = errors.Join(unix.Fallocate(int(image.Fd()), 0, 0, metadataBytes), image.Close())
	}
	testsupport.Must(t, err)
	mountImage(t, d.image, d.dir)
	return d
}

// mountImage mounts an image. Unmounting the image also detaches its loop device.
func mountImage(t *testing.T, image, at string) {
	t.Helper()
	// commit=300 keeps the kernel from writing in the background during a test.
	if out, err := exec.Command("mount", "-t", *fileSystem, "-o", "loop,commit=300", image, at).CombinedOutput(); err != nil {
		testsupport.Impossible(t, fmt.Sprintf("mount -o loop: %v: %s", err, out))
	}
	unmountAtEnd(t, at)
}

// unmountAtEnd unmounts a directory when the test ends, even if this process crashes. For that it
// starts a shell, which unmounts the directory when the shell's standard input closes.
func unmountAtEnd(t *testing.T, dir string) {
	t.Helper()
	guard := exec.Command("sh", "-c", `read -r _; umount --lazy "$0"`, dir)
	guard.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Shield the guard from Ctrl-C.
	end, err := guard.StdinPipe()
	if err == nil {
		err = guard.Start()
	}
	if err != nil {
		_ = syscall.Unmount(dir, syscall.MNT_DETACH) // Even if this fails, report the earlier error.
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = end.Close()
		if err := guard.Wait(); err != nil {
			t.Errorf("unmounting %s: %v", dir, err)
		}
	})
}

// settle flushes all current metadata to the device.
func (d *device) settle() error {
	dir, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err = unix.Syncfs(int(dir.Fd())); errors.Is(err, unix.ENOSPC) {
		err = unix.Syncfs(int(dir.Fd())) // The first call reported an old error, which is reported only once.
	}
	return err
}

// fill writes a file until its file system has only the given number of free bytes.
func fill(path string, leave int64) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	piece := make([]byte, 64<<10)
	for {
		var stat unix.Statfs_t
		if err := unix.Statfs(path, &stat); err != nil {
			return err
		}
		free := int64(stat.Bavail)*stat.Frsize - leave
		if free <= 0 {
			return f.Sync()
		}
		if _, err := f.Write(piece[:min(free, int64(len(piece)))]); errors.Is(err, syscall.ENOSPC) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// copyTo makes a sparse copy of the device. The copy lacks data that is only in the page cache.
func (d *device) copyTo(path string) error {
	from, err := os.Open(d.image)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.Create(path)
	if err != nil {
		return err
	}
	defer to.Close()
	for at := int64(0); ; {
		begin, err := unix.Seek(int(from.Fd()), at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return to.Truncate(deviceBytes)
		} else if err != nil {
			return err
		}
		if at, err = unix.Seek(int(from.Fd()), begin, unix.SEEK_HOLE); err != nil {
			return err
		}
		if _, err := io.Copy(io.NewOffsetWriter(to, begin), io.NewSectionReader(from, begin, at-begin)); err != nil {
			return err
		}
	}
}
