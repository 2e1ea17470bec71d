package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// patience limits every wait. It is long, because the machine may be busy.
const patience = 90 * time.Second

// container is a file system made from the image, and at most one running process 1.
type container struct {
	t *testing.T
	imageConfig
	service service
	// network is the name of the container's network namespace, and address its IP address there.
	network, address, hostname string
	dir, root                  string

	process *exec.Cmd
	ended   chan struct{} // closed when the process has ended
}

// mountRoot gives the container a new file system, with the devices that an engine provides.
func (c *container) mountRoot() {
	c.t.Helper()
	var err error
	c.dir, err = os.MkdirTemp(work, "container")
	must(c.t, err)
	c.root = c.dir + "/root"
	for _, name := range []string{"upper/proc", "work", "root"} {
		must(c.t, os.MkdirAll(filepath.Join(c.dir, name), 0o755))
	}
	must(c.t, syscall.Mount("overlay", c.root, "overlay", 0, fmt.Sprintf("lowerdir=%s,upperdir=%s/upper,workdir=%[2]s/work", imageRoot, c.dir)))
	for _, device := range []string{"/dev/null", "/dev/zero", "/dev/urandom"} {
		c.bind(device, device, false)
	}
	must(c.t, os.Symlink("/proc/self/fd", c.root+"/dev/fd"))
}

// bind mounts a file or directory of this machine in the container.
func (c *container) bind(source, target string, readOnly bool) {
	c.t.Helper()
	target = c.root + target
	info, err := os.Stat(source)
	must(c.t, err, os.MkdirAll(filepath.Dir(target), 0o755))
	if _, err := os.Stat(target); errors.Is(err, fs.ErrNotExist) && info.IsDir() {
		must(c.t, os.Mkdir(target, 0o755))
	} else if err != nil {
		must(c.t, os.WriteFile(target, nil, 0o644))
	}
	must(c.t, syscall.Mount(source, target, "", syscall.MS_BIND, ""))
	if readOnly {
		c.protect(target)
	}
}

// protect makes a mount read-only.
func (c *container) protect(path string) {
	c.t.Helper()
	must(c.t, syscall.Mount("", path, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
}

// identity returns the flags of unshare and nsenter that select the container's user.
func (c *container) identity() []string {
	user := cmp.Or(c.User, "0")
	if user == "rabbitmq" {
		user = "999:999"
	}
	uid, gid, _ := strings.Cut(user, ":")
	return []string{"--setuid", uid, "--setgid", cmp.Or(gid, "0")}
}

// command prepares a program of this machine to run with the container's environment variables.
func (c *container) command(ctx context.Context, words ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, words[0], words[1:]...)
	command.Env = append([]string{"HOSTNAME=" + c.hostname}, c.Env...)
	return command
}

// start runs a command as process 1. Each program in the chain replaces itself with the next.
func (c *container) start(command []string) {
	c.t.Helper()
	log, err := os.Create(c.dir + "/log")
	must(c.t, err)
	defer log.Close()
	c.process = c.command(context.Background(), slices.Concat(
		[]string{"nsenter", "--net=/run/netns/" + c.network, "sh", "-c", `hostname "$HOSTNAME" && exec "$@"`, "sh"},
		[]string{"unshare", "--mount-proc", "--root", c.root, "--wd", cmp.Or(c.WorkingDir, "/")}, c.identity(), command)...)
	c.process.Stdout, c.process.Stderr = log, log
	c.process.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS}
	must(c.t, c.process.Start())
	process, ended := c.process, make(chan struct{})
	c.ended = ended
	go func() {
		defer close(ended)
		_ = process.Wait() // container.exits checks the exit code.
	}()
	c.t.Cleanup(func() {
		_ = process.Process.Kill() // It may have ended.
		<-ended
		if c.t.Failed() && c.process == process {
			c.t.Logf("the log of %s:\n%s", c.hostname, c.log())
		}
	})
}

// boot runs the entry point, as `docker start` does.
func (c *container) boot() { c.start(slices.Concat(c.Entrypoint, c.Cmd)) }

// log returns the output since the last start.
func (c *container) log() string {
	c.t.Helper()
	text, err := os.ReadFile(c.dir + "/log")
	must(c.t, err)
	return string(text)
}

// exits checks the exit code of process 1.
func (c *container) exits(want int) {
	c.t.Helper()
	select {
	case <-c.ended:
	case <-time.After(patience):
		c.t.Fatalf("%s still runs, want exit code %d", c.hostname, want)
	}
	if got := c.process.ProcessState.ExitCode(); got != want {
		c.t.Fatalf("%s ended with %v, want exit code %d", c.hostname, c.process.ProcessState, want)
	}
}

// stop signals process 1, and checks that the broker stops cleanly.
func (c *container) stop(signal syscall.Signal) {
	c.t.Helper()
	must(c.t, c.process.Process.Signal(signal))
	c.endsCleanly()
}

func (c *container) endsCleanly() {
	c.t.Helper()
	c.exits(0)
	if c.hasAccessFile() {
		c.t.Fatalf("%s has ended, but its broker did not stop cleanly", c.hostname)
	}
}

// hasAccessFile looks for the file that a broker deletes when it stops cleanly.
func (c *container) hasAccessFile() (found bool) {
	c.t.Helper()
	must(c.t, filepath.WalkDir(c.root, func(path string, _ fs.DirEntry, err error) error {
		found = found || filepath.Base(path) == "local-access.json"
		return err
	}))
	return found
}

// kill ends all of the container's processes at once.
func (c *container) kill() {
	c.t.Helper()
	must(c.t, c.process.Process.Kill())
	c.exits(-1)
	if !c.hasAccessFile() {
		c.t.Fatal("a killed broker should leave its access file, which tells a kill from a clean stop")
	}
}

// try runs a command in the running container, as `docker exec` does.
func (c *container) try(command ...string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	pid := strconv.Itoa(c.process.Process.Pid)
	// Until process 1 has changed its root, nsenter would run this machine's programs.
	if _, err := os.Stat("/proc/" + pid + "/root/usr/share/doc/SOURCES"); err != nil {
		return "", fmt.Errorf("the container is not running: %w", err)
	}
	enter := []string{"nsenter", "--target", pid, "--mount", "--uts", "--net", "--pid", "--root", "--wd"}
	process := c.command(ctx, slices.Concat(enter, c.identity(), command)...)
	process.WaitDelay = time.Second
	out, err := process.CombinedOutput()
	return string(out), err
}

// prints runs a shell command, which must succeed and print the text.
func (c *container) prints(script, want string) {
	c.t.Helper()
	if out, err := c.try("sh", "-c", script); err != nil || !strings.Contains(out, want) {
		c.t.Fatalf("%s printed %q (error %v), want %q", script, out, err, want)
	}
}

// await polls until a check succeeds. The container must keep running meanwhile.
func (c *container) await(what string, check func() error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	for {
		ended := base.IsClosed(c.ended)
		err := check()
		if err == nil {
			return
		}
		if ended || base.Sleep(ctx, 200*time.Millisecond) != nil {
			c.t.Fatalf("%s (ended: %t): want %s: %v", c.hostname, ended, what, err)
		}
	}
}

// logged waits for a text in the log.
func (c *container) logged(want string) {
	c.t.Helper()
	c.await(strconv.Quote(want), func() error {
		if !strings.Contains(c.log(), want) {
			return errors.New("the log lacks it")
		}
		return nil
	})
}

// healthy waits until the container's health check passes.
func (c *container) healthy() *container {
	c.t.Helper()
	command := c.Healthcheck.Test[1:]
	if c.Healthcheck.Test[0] == "CMD-SHELL" {
		command = []string{"/bin/sh", "-c", command[0]}
	}
	c.await("a passing health check", func() error {
		if out, err := c.try(command...); err != nil {
			return fmt.Errorf("%q: %w: %s", command, err, out)
		}
		return nil
	})
	return c
}

// brokerRunsAs checks the uid of the broker's process.
func (c *container) brokerRunsAs(uid string) {
	c.t.Helper()
	c.prints(`stat -c 'uid=%u.' "/proc/$(cat "${RABBITMQ_PID_FILE:-/var/lib/rabbitmq/mnesia/rabbit@$HOSTNAME.pid}")"`, "uid="+uid+".")
}
