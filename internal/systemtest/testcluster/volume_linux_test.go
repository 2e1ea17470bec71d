package testcluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// volume is a separate file system, mounted at one broker's data directory.
type volume struct {
	dir string
	// guard is a process that thaws and unmounts the volume when the guard's standard input closes,
	// even if the test process crashes. The guard is needed because nothing can kill a process that
	// waits for a frozen file system.
	guard *exec.Cmd
	end   io.Closer
	mu    struct {
		sync.Mutex
		frozen bool
	}
}

// volumeBytes is the size of a volume.
const volumeBytes = 256 << 20

// mountMemory mounts a small in-memory volume for each of n brokers, so that tests can fill it up.
// The brokers' directories are below dir.
func mountMemory(t *testing.T, dir string, n int) []*volume {
	t.Helper()
	return mountEach(t, dir, n, func(at string) error {
		return syscall.Mount("tmpfs", at, "tmpfs", 0, fmt.Sprintf("size=%d", volumeBytes))
	})
}

// mountDisks mounts volumes that can fill up and also hang. Each volume is a disk file system, stored
// in an image file next to the broker's directory.
func mountDisks(t *testing.T, dir string, n int) []*volume {
	t.Helper()
	return mountEach(t, dir, n, func(at string) error {
		image, err := os.Create(at + ".img")
		if err != nil {
			return err
		}
		if err := errors.Join(image.Truncate(volumeBytes), image.Close()); err != nil {
			return err
		}
		for _, command := range [][]string{
			{"mkfs.ext4", "-q", "-F", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0", image.Name()},
			{"mount", "-o", "loop", image.Name(), at},
		} {
			if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
				return fmt.Errorf("%s: %w: %s", command[0], err, out)
			}
		}
		return nil
	})
}

func mountEach(t *testing.T, dir string, n int, mount func(at string) error) []*volume {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped: -short excludes tests that mount file systems")
	}
	var volumes []*volume
	for i := range n {
		v := &volume{dir: filepath.Join(dir, fmt.Sprintf("b%d", i+1))}
		if err := os.MkdirAll(v.dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := mount(v.dir); err != nil {
			testsupport.Impossible(t, "file systems can't be mounted here: "+err.Error())
		}
		if err := v.protect(); err != nil {
			_ = syscall.Unmount(v.dir, syscall.MNT_DETACH) // Even if the unmount fails too, the first error is the one to report.
			t.Fatal(err)
		}
		t.Cleanup(v.close)
		volumes = append(volumes, v)
	}
	return volumes
}

// protect starts the guard.
func (v *volume) protect() (err error) {
	v.guard = exec.Command("sh", "-c", `read -r _; fsfreeze --unfreeze "$0" 2>/dev/null; umount --lazy "$0"`, v.dir)
	v.guard.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Shield the guard from Ctrl-C.
	if v.end, err = v.guard.StdinPipe(); err != nil {
		return err
	}
	return v.guard.Start()
}

// close unmounts the volume.
func (v *volume) close() {
	v.end.Close()
	_ = v.guard.Wait() // Fails if the test's own cleanup came first.
}

// freeze simulates a hung disk: every write and fsync blocks until volume.thaw is called, and then
// completes.
func (v *volume) freeze() error { return v.turn(true) }

func (v *volume) thaw() error { return v.turn(false) }

func (v *volume) turn(frozen bool) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.mu.frozen == frozen {
		return nil
	}
	flag := map[bool]string{true: "--freeze", false: "--unfreeze"}[frozen]
	if out, err := exec.Command("fsfreeze", flag, v.dir).CombinedOutput(); err != nil {
		return fmt.Errorf("fsfreeze %s: %w: %s", flag, err, out)
	}
	v.mu.frozen = frozen
	return nil
}
