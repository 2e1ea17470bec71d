package serve

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/log"
)

// contents returns a snapshot of a directory's files, for comparison.
func contents(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(dir, func(path string, f fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := f.Info()
		if err != nil {
			return err
		}
		var text []byte
		if !f.IsDir() {
			text, err = os.ReadFile(path)
		}
		fmt.Fprintf(&all, "%s %v %v %x\n", path, info.Mode(), info.ModTime(), text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

func TestCheckDoesNotChangeTheData(t *testing.T) {
	data := filepath.Join(t.TempDir(), "a", "data")
	check := func(want string) {
		t.Helper()
		r := clitest.Run(t, "", "serve", "--check", "--data", data, "--amqp", "127.0.0.1:0", "--http", "-").Want(t, exit.OK)
		if !strings.Contains(r.Stdout, want) || r.Stderr != "" {
			t.Errorf("want %q on stdout and nothing on stderr, got: %s%s", want, r.Stdout, r.Stderr)
		}
	}
	check(data + ": new")
	if _, err := os.Stat(filepath.Dir(data)); err == nil {
		t.Error("--check created the data directory")
	}
	s := clitest.ServeAt(t, data)
	clitest.Run(t, "a\n", "publish", "--declare", "q", "--url", s.AMQP).Want(t, exit.OK)
	check("which a running broker uses")
	s.End(t)
	before := contents(t, data)
	check("from earlier")
	if after := contents(t, data); after != before {
		t.Errorf("--check changed the data from\n%.2000s\nto\n%.2000s", before, after)
	}
}

func TestCheckFailsAsServeDoes(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	damaged := filepath.Join(dir, "damaged")
	alone := filepath.Join(dir, "alone")
	clitest.ServeAt(t, alone).End(t)
	emptied := filepath.Join(dir, "emptied")
	empty, err := log.Open(filepath.Join(alone, "log"), log.Options{}) // Members without a log would be damage.
	testsupport.Must(t, err)
	testsupport.Must(t, empty.Close())
	for path, text := range map[string]string{
		file: "text",
		filepath.Join(damaged, "log", "incarnation"): "text",
		filepath.Join(emptied, "members"):            "alone\ncopies 1\ngroups 1\n",
	} {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	config := writeConfig(t, "\ntls-key: "+file+"\ntls-cert: /missing.pem\namqps: 127.0.0.1:0\n")
	for _, c := range []struct {
		code       int
		flags, say string
	}{
		{exit.Usage, "--fsync sometimes", `--fsync "sometimes"`},
		{exit.Usage, "--copies 2", "copies 2: a standalone broker has only one replica"},
		{exit.NotFound, "--config /missing.yaml", "/missing.yaml"},
		{exit.NotFound, "--cluster-secret-file /missing", "/missing"},
		{exit.Failure, "--config " + config, config + ":3: tls for clients: open /missing.pem"},
		{exit.Failure, "--amqp " + l.Addr().String(), "amqp: listen tcp " + l.Addr().String()},
		{exit.Failure, "--amqp 203.0.113.1:0", "amqp: listen tcp 203.0.113.1:0"},
		{exit.Failure, "--pprof " + l.Addr().String(), "pprof: listen tcp " + l.Addr().String()},
		{exit.Failure, "--max-connections 1000000000", "max connections 1000000000"},
		{exit.Failure, "--data " + filepath.Join(file, "data"), "data directory: "},
		{exit.Failure, "--data " + alone + " --name b1 --cluster b1=127.0.0.1:0 --founders majority", ": the data belong to a standalone broker: to keep them, start it alone, run mirrormq cluster open and let the others join"},
		{exit.Failure, "--name b1 --cluster b1=0.0.0.0:0", "routes on 0.0.0.0:0 need TLS or a secret"},
		{exit.Damaged, "--data " + damaged, "is not an incarnation"},
		{exit.Damaged, "--data " + emptied, "the log is missing"},
	} {
		for _, check := range []string{"", "--check"} {
			args := strings.Fields("serve --amqp 127.0.0.1:0 --http - --data " + filepath.Join(dir, "new") + " " + c.flags + " " + check)
			clitest.Run(t, "", launch.Override(args...)...).Want(t, c.code, c.say)
		}
	}
}

// A broker with a bad configuration or a damaged log can't start until an operator repairs it.
// systemd must not keep restarting it every five seconds.
func TestSystemdDoesNotRestartAfterPermanentErrors(t *testing.T) {
	unit, err := os.ReadFile("../../../packaging/linux/mirrormq.service")
	if err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("\nRestartPreventExitStatus=%d %d %d %d\n", exit.Usage, exit.NotFound, exit.Refused, exit.Damaged); !strings.Contains(string(unit), want) {
		t.Errorf("the systemd unit does not contain %q", want)
	}
}

func TestCheckReportsAllErrors(t *testing.T) {
	t.Parallel()
	path := writeConfig(t, "max-mesage-size: 1MiB\nheartbeat: 5\nlog-level: bogus\nstop-timeout: 0s\nname: b1\n")
	clitest.Run(t, "", "serve", "--check", "--config", path).
		Want(t, exit.Usage, path+":1: unknown key", path+":2: heartbeat", path+":3: --log-level", path+":4: --stop-timeout")

	path = writeConfig(t, "amqp: 203.0.113.1:0\nhttp: 203.0.113.1:0\ndata: /dev/null\ntls-cert: /missing.pem\ntls-key: /missing.key\namqps: 127.0.0.1:0\n")
	clitest.Run(t, "", "serve", "--check", "--config", path).
		Want(t, exit.Failure, path+":1: amqp", path+":2: http", path+":3: data directory", path+":4: tls for clients: open /missing.pem")
}

func TestErrorsNameTheEnvironmentVariable(t *testing.T) {
	t.Setenv("MIRRORMQ_HEARTBEAT", "70000s")
	t.Setenv("MIRRORMQ_GROUPS", "999")
	t.Setenv("MIRRORMQ_LOGLEVEL", "debug")
	clitest.Run(t, "", "serve", "--check", "--groups", "998").Want(t, exit.Usage, "MIRRORMQ_HEARTBEAT: heartbeat 19h26m40s", "mirrormq: groups 998")
	r := clitest.Run(t, "", "serve", "--check", "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "-", "--groups", "1", "--heartbeat", "1m").Want(t, exit.OK)
	if !strings.Contains(r.Stdout, "MIRRORMQ_LOGLEVEL means nothing; did you mean MIRRORMQ_LOG_LEVEL?") {
		t.Errorf("the misspelt variable is not reported: %s", r.Stdout)
	}
}

func TestCheckPrintsCertificateExpiry(t *testing.T) {
	t.Parallel()
	a := testcert.NewAuthority(t)
	for _, c := range []struct {
		end  time.Time
		want string
	}{
		{time.Now().Add(time.Hour), ": valid until "},
		{time.Now().Add(-time.Hour), ": others refuse it: it expired on "},
	} {
		own := a.IssueUntil("b1", c.end)
		r := clitest.Run(t, "", "serve", "--check", "--data", t.TempDir(), "--amqp", "-", "--http", "-",
			"--amqps", "127.0.0.1:0", "--tls-cert", own.CertFile, "--tls-key", own.KeyFile).Want(t, exit.OK)
		if want := own.CertFile + c.want + c.end.UTC().Format(time.DateOnly); !strings.Contains(r.Stdout, want) || r.Stderr != "" {
			t.Errorf("want %q on stdout and nothing on stderr, got: %s%s", want, r.Stdout, r.Stderr)
		}
	}
}
