package wine

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestTheWindowsBuildServesAndKeepsMessages(t *testing.T) {
	systemtest.Suite(t)
	if runtime.GOARCH != "amd64" {
		testsupport.Impossible(t, "the Windows build is tested only on amd64")
	}
	systemtest.InstallDebian(t, []string{"wine64"})
	w := newWindows(t)
	if said := w.run(t, "", "version"); !strings.HasSuffix(strings.TrimSpace(said), " windows/amd64") {
		t.Errorf("the command 'version' printed %q, want windows/amd64 at the end", said)
	}

	b := w.serve(t)
	w.run(t, "one\ntwo\n", "publish", "--declare", "kept", "--url", b.url)
	// Publish enough for the log to drop segments and reuse their files.
	bulk := strings.Repeat(strings.Repeat("bulk ", 200_000)+"\n", 80)
	for range 2 {
		w.run(t, bulk, "publish", "--declare", "passing", "--url", b.url)
		if w.run(t, "", "consume", "--count", "80", "--url", b.url, "passing") != bulk {
			t.Error("the consumed messages differ from the published ones")
		}
	}
	if _, err := os.Stat(filepath.Join(w.data, "log", "wal", fmt.Sprintf("%020d", 1))); err == nil {
		t.Error("the log still has its first segment, want it dropped")
	}
	if out, err := w.command("serve", "--data", w.dataThere(), "--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0").CombinedOutput(); err == nil || !strings.Contains(string(out), "in use") {
		t.Errorf("a second broker on the same data: %v, %s; want an error that the directory is in use", err, out)
	}
	b.interrupt(t)

	b = w.serve(t)
	if said := w.run(t, "", "consume", "--count", "2", "--url", b.url, "kept"); said != "one\ntwo\n" {
		t.Errorf("after a restart the queue has %q, want the messages 'one' and 'two'", said)
	}
	b.interrupt(t)
}

// broker is a running `mirrormq serve` process.
type broker struct {
	*launch.Process
	url string
}

var ready = regexp.MustCompile(`broker is ready.* amqp=(\S+) `)

func (w *windows) serve(t *testing.T) *broker {
	t.Helper()
	command := w.command("serve", "--data", w.dataThere(), "--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0")
	p, err := launch.Run(command, filepath.Join(t.TempDir(), "output"))
	testsupport.Must(t, err)
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("the broker's log:\n%s", p.Tail(1<<20))
		}
	})
	wait.For(t, "the broker to be ready", func() bool { return ready.MatchString(p.Tail(1 << 20)) })
	return &broker{p, "amqp://guest:guest@" + ready.FindStringSubmatch(p.Tail(1 << 20))[1] + "/"}
}

// interrupt sends SIGINT, which Wine delivers as Ctrl-C. It expects exit code 0, because a program
// that doesn't handle Ctrl-C exits with an error.
func (b *broker) interrupt(t *testing.T) {
	t.Helper()
	testsupport.Must(t, b.Signal(syscall.SIGINT))
	<-b.Done()
	if !b.State().Success() {
		t.Errorf("after Ctrl-C the broker ended with %v, want exit code 0", b.State())
	}
}

// run runs a command of the program and returns the command's output. The command must succeed.
func (w *windows) run(t *testing.T, input string, args ...string) string {
	t.Helper()
	var complaint bytes.Buffer
	cmd := w.command(args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &complaint
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", args[0], err, complaint.String())
	}
	return string(out)
}
