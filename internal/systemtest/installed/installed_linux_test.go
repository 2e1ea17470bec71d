package installed

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const (
	data          = "/var/lib/mirrormq"
	configuration = "/etc/mirrormq/mirrormq.yaml"
	enabled       = "/etc/systemd/system/multi-user.target.wants/mirrormq.service" // Exists if the service starts at boot.
	messages      = 1000
)

// TestThePackageOnThisMachine builds the packages, and then uses them to run
// TestAnAdministratorInstallsUpdatesAndRemoves.
func TestThePackageOnThisMachine(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: run this test with make suite NAME=installed")
	}
	if lacks := missing(); lacks != "" {
		testsupport.Impossible(t, lacks)
	}
	dir := t.TempDir()
	pack(t, filepath.Join(dir, "released"), "-binary", testcluster.BuildRelease(t, *released))
	pack(t, filepath.Join(dir, "today"))
	playInLayer(t, "TestAnAdministratorInstallsUpdatesAndRemoves", dir)
}

func TestAnAdministratorInstallsUpdatesAndRemoves(t *testing.T) {
	enterLayer(t)
	apt(t, "install", withConffile(t, packages+"/released/mirrormq.deb"))
	if other, err := exec.LookPath("rabbitmq-server"); err == nil && exists(enabled) {
		t.Errorf("the service is enabled although %s is installed and uses the same port", other)
	}
	url := chooseAddresses(t)

	old := start(t)
	old.notified("READY=1")
	publish(t, url, "before")
	apt(t, "install", packages+"/today/mirrormq.deb") // The old broker keeps running here; under systemd the update would restart it.
	publish(t, url, "meanwhile")
	old.stop()

	s := start(t)
	s.notified("READY=1")
	s.notified("WATCHDOG=1")
	consume(t, url, "before", "meanwhile")
	publish(t, url, "after")
	s.stop()
	s.notified("STOPPING=1")

	restartsOnlyAfterACrash(t)
	startsAfterAFailedRemoval(t)
	apt(t, "remove", "mirrormq")
	if exists("/usr/bin/mirrormq") || exists(unitFile) {
		t.Error("the program or its unit remains after the removal")
	}
	apt(t, "install", packages+"/today/mirrormq.deb")
	s = start(t)
	s.notified("READY=1")
	if out, err := exec.CommandContext(t.Context(), "/usr/lib/mirrormq/bin/rabbitmqctl", "-s", "list_vhosts").CombinedOutput(); err != nil || string(out) != "/\n" {
		t.Errorf("rabbitmqctl list_vhosts printed %s with error %v, want the vhost /", out, err)
	}
	consume(t, url, "after")
	s.stop()

	write(t, "/etc/mirrormq/secret", "made as the manual says")
	apt(t, "purge", "mirrormq")
	for _, gone := range []string{filepath.Dir(configuration), data, enabled} {
		if exists(gone) {
			t.Errorf("%s still exists after the purge", gone)
		}
	}
	writesItsConfiguration(t)
	startsWithTheMachine(t)
}

// withConffile returns a copy of a package in which dpkg owns the configuration, as it did up to release 0.4.0.
// The file's text differs from today's.
func withConffile(t *testing.T, deb string) string {
	t.Helper()
	const script = `dpkg-deb --raw-extract "$1" tree
		echo "data: $3" >"tree$2"
		echo "$2" >tree/DEBIAN/conffiles
		dpkg-deb -Znone --build tree mirrormq.deb`
	c := exec.CommandContext(t.Context(), "sh", "-ec", script, "sh", deb, configuration, data)
	c.Dir = t.TempDir()
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("repacking %s: %v\n%s", deb, err, out)
	}
	return filepath.Join(c.Dir, "mirrormq.deb")
}

// writesItsConfiguration checks that a first installation creates the configuration, and that a purge deletes it.
func writesItsConfiguration(t *testing.T) {
	t.Helper()
	apt(t, "install", packages+"/today/mirrormq.deb")
	out, err := exec.CommandContext(t.Context(), "stat", "--printf", "%U:%G %a", configuration).CombinedOutput()
	if want := "root:mirrormq 640"; string(out) != want {
		t.Errorf("%s has %s (%v), want %s", configuration, out, err, want)
	}
	apt(t, "purge", "mirrormq")
	if exists(configuration) {
		t.Errorf("%s still exists after the purge", configuration)
	}
}

// restartsOnlyAfterACrash checks that the unit restarts the service after a watchdog kill, but not
// after a configuration error.
func restartsOnlyAfterACrash(t *testing.T) {
	t.Helper()
	s := start(t)
	s.notified("READY=1")
	s.signal(syscall.SIGABRT)
	if end := s.wait(); !readUnit(t).restarts(end) {
		t.Errorf("after a crash the service exited with %v, want a status that makes systemd restart it", end)
	}
	defer replace(t, configuration, "no-such-key: 1\n")()
	if end := start(t).wait(); end.ExitCode() != 2 || readUnit(t).restarts(end) {
		t.Errorf("with an invalid configuration the service exited with %v, want exit code 2 and no restart", end)
	}
}

// startsAfterAFailedRemoval makes the service's stop command fail, so that dpkg aborts a removal.
func startsAfterAFailedRemoval(t *testing.T) {
	t.Helper()
	const systemdRuns = "/run/systemd/system"
	testsupport.Must(t, os.MkdirAll(systemdRuns, 0o755))
	defer os.Remove(systemdRuns)
	defer replace(t, "/usr/bin/deb-systemd-invoke", "#!/bin/sh\necho \"invoked: $*\" >&2\n[ $1 != stop ]\n")()
	out, err := exec.CommandContext(t.Context(), "dpkg", "--remove", "mirrormq").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "invoked: start mirrormq.service") {
		t.Errorf("dpkg --remove: %v, want it to fail and to start the service again:\n%s", err, out)
	}
}

// replace overwrites a file, and returns a function that restores it.
func replace(t *testing.T, path, text string) (restore func()) {
	t.Helper()
	before, err := os.ReadFile(path)
	testsupport.Must(t, err)
	write(t, path, text)
	return func() { write(t, path, string(before)) }
}

func write(t *testing.T, path, text string) {
	t.Helper()
	testsupport.Must(t, os.WriteFile(path, []byte(text), 0o600))
}

// startsWithTheMachine installs the package on a machine without another broker, and checks that the
// service is enabled at boot.
func startsWithTheMachine(t *testing.T) {
	t.Helper()
	if err := os.Remove("/usr/sbin/rabbitmq-server"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:5672")
	if err != nil {
		t.Logf("skipped the check that the service starts at boot: %v", err)
		return
	}
	l.Close()
	apt(t, "install", packages+"/today/mirrormq.deb")
	if !exists(enabled) {
		t.Error("the service is not enabled at boot")
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// apt runs an apt-get command on a package. The command must succeed without prompting.
func apt(t *testing.T, do, what string) {
	t.Helper()
	c := exec.CommandContext(t.Context(), "apt-get", do, "-qq", "--no-install-recommends", "-o", "Dpkg::Use-Pty=0", what)
	c.Args = append(c.Args, "-o", "Dpkg::Options::=--refuse-confold,confnew,confdef") // The machine's settings may hide a prompt.
	c.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive")
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("apt-get %s: %v\n%s", do, err, out)
	}
	t.Logf("apt-get %s %s\n%s", do, what, out)
}

// pack makes mirrormq.deb for this machine in dir, as `make packages` does.
func pack(t *testing.T, dir string, more ...string) {
	t.Helper()
	args := append([]string{"run", ".", "-out", dir, "-kinds", "deb", "-platforms", "linux/" + runtime.GOARCH}, more...)
	c := exec.CommandContext(t.Context(), "go", args...)
	c.Dir, c.Env = "../../../packaging", append(os.Environ(), "SOURCE_DATE_EPOCH=1700000000")
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("packaging: %v\n%s", err, out)
	}
	made, err := filepath.Glob(dir + "/*.deb")
	if err != nil || len(made) != 1 {
		t.Fatalf("the build produced the packages %q (error %v), want exactly one", made, err)
	}
	testsupport.Must(t, os.Rename(made[0], filepath.Join(dir, "mirrormq.deb")))
}

// chooseAddresses configures free ports, as an administrator would do if another broker uses the
// default ports. It returns the URL for clients.
func chooseAddresses(t *testing.T) (url string) {
	t.Helper()
	free, err := freeport.Addresses(2)
	testsupport.Must(t, err)
	f, err := os.OpenFile(configuration, os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = fmt.Fprintf(f, "amqp: %s\nhttp: %s\n", free[0], free[1])
		err = errors.Join(err, f.Close())
	}
	testsupport.Must(t, err)
	return "amqp://guest:guest@" + free[0]
}

// publish publishes messages to a queue with the installed command.
func publish(t *testing.T, url, queue string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "mirrormq", "publish", "--declare", queue, "--url", url)
	cmd.Stdin = strings.NewReader(bodies(queue))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("publish: %v\n%s", err, out)
	}
}

// consume checks that each queue delivers its messages in order.
func consume(t *testing.T, url string, queues ...string) {
	t.Helper()
	for _, queue := range queues {
		cmd := exec.CommandContext(t.Context(), "mirrormq", "consume", queue, "--url", url, "--count", fmt.Sprint(messages))
		if out, err := cmd.Output(); err != nil || string(out) != bodies(queue) {
			t.Fatalf("consuming queue %s returned the error %v and %d bytes, want the %d bytes that were published", queue, err, len(out), len(bodies(queue)))
		}
	}
}

// bodies returns a queue's expected messages, one per line.
func bodies(queue string) string {
	var lines strings.Builder
	for k := range messages {
		fmt.Fprintf(&lines, "%s %d\n", queue, k)
	}
	return lines.String()
}
