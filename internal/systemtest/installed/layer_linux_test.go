package installed

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// missing describes a prerequisite that this machine lacks, or returns "".
func missing() string {
	if os.Geteuid() != 0 {
		return "only root can install packages"
	}
	for _, tool := range []string{"apt-get", "dpkg", "prlimit", "setpriv"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "this system is not Debian: " + err.Error()
		}
	}
	for _, path := range []string{"/usr/bin/mirrormq", unitFile, configuration, data} {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			return "MirrorMQ is or was installed on this machine: found " + path
		}
	}
	if _, err := user.Lookup("mirrormq"); err == nil {
		return "MirrorMQ is or was installed on this machine: found the user mirrormq"
	}
	return ""
}

// inLayer is the environment variable that marks the child process, which runs in an overlay file system.
const inLayer = "MIRRORMQ_INSTALLED"

// packages is the path, inside the overlay, of the directory passed to playInLayer.
const packages = "/mnt"

// playInLayer runs another test of this program in a child process, on an overlay file system. The
// child dies with this process, and the child's processes die with the child.
func playInLayer(t *testing.T, test, packages string) {
	t.Helper()
	c := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+test+"$", "-test.v", "-test.timeout=4m")
	c.Env = append(os.Environ(), inLayer+"="+packages)
	var said strings.Builder
	c.Stdout, c.Stderr = io.MultiWriter(os.Stdout, &said), os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if err := c.Run(); err != nil {
		t.Errorf("%s failed in the overlay: %v", test, err)
	}
	if strings.Contains(said.String(), "--- SKIP: "+test) {
		testsupport.Impossible(t, test+" was skipped in the overlay")
	}
}

// enterLayer puts an in-memory overlay over this process's view of the machine's files. All writes
// go to the overlay. It also hides a running systemd from package scripts.
func enterLayer(t *testing.T) {
	t.Helper()
	made := os.Getenv(inLayer)
	if made == "" {
		t.Skip("skipped: TestThePackageOnThisMachine runs this test in a child process")
	}
	layer := filepath.Join(made, "layer")
	root := filepath.Join(layer, "root")
	err := errors.Join(os.Mkdir(layer, 0o700), syscall.Mount("tmpfs", layer, "tmpfs", 0, "mode=755"))
	for _, name := range []string{"upper", "work", "root"} {
		err = errors.Join(err, os.Mkdir(filepath.Join(layer, name), 0o755))
	}
	testsupport.Must(t, err)
	if err := syscall.Mount("overlay", root, "overlay", 0, fmt.Sprintf("lowerdir=/,upperdir=%s/upper,workdir=%[1]s/work", layer)); err != nil {
		testsupport.Impossible(t, "can't mount an overlay on the root file system: "+err.Error())
	}
	if _, err := os.Stat(root + "/var/lib/dpkg/status"); err != nil {
		testsupport.Impossible(t, "the overlay covers only the root file system, and /var is a separate mount: "+err.Error())
	}
	for _, m := range []struct {
		source, target, kind string
		flags                uintptr
		options              string
	}{
		{"proc", "/proc", "proc", 0, ""},
		{"/dev", "/dev", "", syscall.MS_BIND | syscall.MS_REC, ""},
		{"/sys", "/sys", "", syscall.MS_BIND | syscall.MS_REC, ""},
		{"tmpfs", "/run", "tmpfs", 0, "mode=755"},
		{"tmpfs", "/tmp", "tmpfs", 0, "mode=1777"},
		{made, packages, "", syscall.MS_BIND, ""},
	} {
		if err := syscall.Mount(m.source, root+m.target, m.kind, m.flags, m.options); err != nil {
			t.Fatalf("mounting %s: %v", m.target, err)
		}
	}
	testsupport.Must(t, errors.Join(syscall.Chroot(root), os.Chdir("/")))
	t.Setenv("TMPDIR", "/tmp")
}
