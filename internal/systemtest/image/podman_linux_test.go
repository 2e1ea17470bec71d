package image

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func hasPodman() bool {
	_, err := exec.LookPath("podman")
	return err == nil
}

// podman runs Podman with its whole state in one directory.
type podman struct {
	t   *testing.T
	dir string
}

// try runs a command. Podman gets no help from systemd, which the private namespaces hide.
func (p podman) try(arguments string, more ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.t.Context()), patience)
	defer cancel()
	all := strings.Fields("--root " + p.dir + "/storage --runroot " + p.dir + "/run --tmpdir " + p.dir + "/tmp " +
		"--storage-driver vfs --cgroup-manager cgroupfs --events-backend none " + arguments)
	command := exec.CommandContext(ctx, "podman", append(all, more...)...)
	command.WaitDelay = time.Second
	out, err := command.CombinedOutput()
	return string(out), err
}

// prints runs a command, and checks that its output has a text.
func (p podman) prints(want, arguments string, more ...string) string {
	p.t.Helper()
	out, err := p.try(arguments, more...)
	if err != nil || !strings.Contains(out, want) {
		logs, _ := p.try("logs broker")
		p.t.Fatalf("podman %s printed %q (error %v), want %q; the container's log:\n%s", arguments, out, err, want, logs)
	}
	return out
}

// start runs the container "broker" on the volume "data", and waits until the broker serves clients. The
// container keeps this process's limits, because raising them needs a capability that root may lack.
func (p podman) start(image, volume string, flags ...string) {
	p.t.Helper()
	p.prints("", "run -d --name broker --hostname mq1 --pull never --network none --cgroups no-conmon --ulimit host --log-driver k8s-file "+
		"-v data:"+volume, append(flags, image)...)
	for end := time.Now().Add(patience); time.Now().Before(end); {
		if _, err := p.try("exec broker rabbitmq-diagnostics -q check_running"); err == nil {
			return
		}
		must(p.t, base.Sleep(p.t.Context(), 100*time.Millisecond))
	}
	p.prints("", "exec broker rabbitmq-diagnostics check_running")
}

func TestPodmanRunsBothImages(t *testing.T) {
	p := podman{dir: newProject(t).dir}
	if !hasPodman() {
		testsupport.Impossible(t, "Podman is not installed")
	}
	for kind, volume := range map[string]string{"image": "/var/lib/mirrormq", "image-rabbitmq": "/var/lib/rabbitmq"} {
		t.Run(kind, func(t *testing.T) {
			p.t = t
			archives, err := filepath.Glob(os.Getenv(builtIn) + "/*_" + kind + ".tar")
			must(t, err)
			image := regexp.MustCompile(`localhost/mirrormq:\S+`).FindString(p.prints("localhost/mirrormq:", "load -q -i", archives...))
			t.Cleanup(func() {
				_, _ = p.try("rm -f --time 0 broker") // The test may have failed before the start.
				_, _ = p.try("volume rm -f data")
			})
			p.start(image, volume)
			p.prints("", "exec broker mirrormq queue declare orders")
			p.prints("", "exec broker mirrormq publish orders first")
			p.prints("", "stop --time 35 broker")
			p.prints("exit 0,", "inspect broker --format", "exit {{.State.ExitCode}},")
			p.prints("", "rm broker")

			p.start(image, volume, "--health-cmd", `["rabbitmq-diagnostics","-q","check_running"]`, "--health-interval", "disable")
			p.prints("", "healthcheck run broker")
			if out, err := p.try("exec broker mirrormq get orders"); err != nil || !strings.Contains(out, "first") {
				t.Errorf("BROKEN PROMISE: a new container on the same volume returned %q (error %v), want the message", out, err)
			}
		})
	}
}
