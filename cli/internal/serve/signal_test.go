//go:build unix

package serve

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// serveApart runs serve with a configuration file and without a terminal, as a supervisor does. The
// broker's log goes to stderr.
func serveApart(t *testing.T, config string, stderr any) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self, "serve", "--config", config, "--data", filepath.Join(t.TempDir(), "data"), "--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0")
	cmd.Env = append(os.Environ(), clitest.AsCommand+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	switch w := stderr.(type) {
	case *clitest.Watched:
		cmd.Stderr = w
	case *os.File:
		cmd.Stderr = w
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	})
	return cmd
}

func save(t *testing.T, path string, lines ...string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestSIGHUPReloadsTheConfiguration(t *testing.T) {
	t.Parallel()
	config, log := filepath.Join(t.TempDir(), "mirrormq.yaml"), clitest.NewWatched()
	a := testcert.NewAuthority(t)
	c := a.Issue("server")
	files := []string{"amqps: 127.0.0.1:0", "tls-cert: " + c.CertFile, "tls-key: " + c.KeyFile}
	save(t, config, append(files, "log-level: info")...)
	cmd := serveApart(t, config, log)
	log.WaitFor(t, "broker is ready")
	hangUp := func(want string) {
		t.Helper()
		if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		log.WaitFor(t, want)
	}
	save(t, config, append(files, "log-level: debug", "heartbeat: 30s", "max-message-size: 1MiB")...)
	hangUp(`are up to date" "log level"=DEBUG`)
	log.WaitFor(t, `flags="[max-message-size heartbeat]"`)
	save(t, config, append(files, "log-level: loud")...)
	hangUp("is invalid; keeping the current one")
	a.Issue("server")
	hangUp("new certificate files are in use")
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("the broker ended with %v, want a clean stop: %s", err, log.WaitFor(t, ""))
	}
}

func TestABrokerOutlivesTheReaderOfItsLog(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "mirrormq.yaml")
	save(t, config, "log-level: debug")
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := serveApart(t, config, writer)
	writer.Close()
	url := ""
	for lines := bufio.NewScanner(reader); lines.Scan(); {
		if strings.Contains(lines.Text(), "broker is ready") {
			for _, m := range clitest.AddressField.FindAllStringSubmatch(lines.Text(), -1) {
				if m[1] == "amqp" {
					url = "amqp://guest:guest@" + m[2] + "/"
				}
			}
			break
		}
	}
	if url == "" {
		t.Fatal("the broker did not become ready")
	}
	reader.Close()
	for range 2 { // Each connection makes the broker write to its log.
		clitest.Run(t, "a\n", "publish", "--declare", "q", "--url", url).Want(t, exit.OK, "1 confirmed")
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("the broker ended with %v, want a clean stop", err)
	}
}

// A crash must not exit with code 2, because a supervisor would then not start the broker again.
// SIGABRT is the watchdog's signal, and SIGSEGV simulates a fatal error.
func TestACrashDoesNotLookLikeWrongUsage(t *testing.T) {
	t.Setenv("GOTRACEBACK", "")
	for _, s := range []syscall.Signal{syscall.SIGABRT, syscall.SIGSEGV} {
		p := clitest.Start(t, "serve", "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0", "--prometheus", "127.0.0.1:0")
		p.Stderr.WaitFor(t, "broker is ready")
		p.Signal(t, s)
		if status := p.Cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGABRT || status.CoreDump() {
			t.Errorf("after %v the broker ended with %v, want SIGABRT without a core", s, p.Cmd.ProcessState)
		}
		p.Stderr.WaitFor(t, "goroutine ")
	}
}
