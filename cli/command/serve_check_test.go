package command

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testcert"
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

func TestCheckLeavesTheDataAsTheyAre(t *testing.T) {
	data := filepath.Join(t.TempDir(), "a", "data")
	check := func(want string) {
		t.Helper()
		r := command(t, "", "serve", "--check", "--data", data, "--amqp", "127.0.0.1:0", "--http", "-").want(t, exitOK)
		if !strings.Contains(r.stdout, want) || r.stderr != "" {
			t.Errorf("no %q in: %s%s", want, r.stdout, r.stderr)
		}
	}
	check(data + ": new")
	if _, err := os.Stat(filepath.Dir(data)); err == nil {
		t.Error("--check created the data directory")
	}
	s := serveAt(t, data)
	command(t, "a\n", "publish", "--declare", "q", "--url", s.amqp).want(t, exitOK)
	check("which a running broker uses")
	s.end(t)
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
	for path, text := range map[string]string{
		file: "text",
		filepath.Join(damaged, "log", "incarnation"): "text",
		filepath.Join(alone, "members"):              "alone\ncopies 1\ngroups 1\n",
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
		{exitUsage, "--fsync sometimes", `--fsync "sometimes"`},
		{exitUsage, "--copies 2", "copies 2: a broker alone has one"},
		{exitNotFound, "--config /missing.yaml", "/missing.yaml"},
		{exitNotFound, "--cluster-secret-file /missing", "/missing"},
		{exitFailure, "--config " + config, config + ":3: tls for clients: open /missing.pem"},
		{exitFailure, "--amqp " + l.Addr().String(), "amqp: listen tcp " + l.Addr().String()},
		{exitFailure, "--amqp 203.0.113.1:0", "amqp: listen tcp 203.0.113.1:0"},
		{exitFailure, "--pprof " + l.Addr().String(), "pprof: listen tcp " + l.Addr().String()},
		{exitFailure, "--max-connections 1000000000", "max connections 1000000000"},
		{exitFailure, "--data " + filepath.Join(file, "data"), "data directory: "},
		{exitFailure, "--data " + alone + " --name b1 --cluster b1=127.0.0.1:0", "members: the data belong to a standalone broker: to keep them, start it alone, run mirrormq cluster open and let the others join"},
		{exitFailure, "--name b1 --cluster b1=0.0.0.0:0", "routes on 0.0.0.0:0 need TLS or a secret"},
		{exitDamaged, "--data " + damaged, "is not an incarnation"},
	} {
		for _, check := range []string{"", "--check"} {
			args := strings.Fields("serve --amqp 127.0.0.1:0 --http - --data " + filepath.Join(dir, "new") + " " + c.flags + " " + check)
			command(t, "", args...).want(t, c.code, c.say)
		}
	}
}

// A broker with a bad configuration or a damaged log can't start until an operator repairs it.
// systemd must not keep restarting it every five seconds.
func TestSystemdLeavesAloneWhatDoesNotMendItself(t *testing.T) {
	unit, err := os.ReadFile("../../packaging/linux/mirrormq.service")
	if err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("\nRestartPreventExitStatus=%d %d %d %d\n", exitUsage, exitNotFound, exitRefused, exitDamaged); !strings.Contains(string(unit), want) {
		t.Errorf("the unit has no %q", want)
	}
}

func TestCheckTellsAllThatIsWrong(t *testing.T) {
	path := writeConfig(t, "max-mesage-size: 1MiB\nheartbeat: 5\nlog-level: bogus\nstop-timeout: 0s\nname: b1\n")
	command(t, "", "serve", "--check", "--config", path).
		want(t, exitUsage, path+":1: unknown key", path+":2: heartbeat", path+":3: --log-level", path+":4: --stop-timeout")

	path = writeConfig(t, "amqp: 203.0.113.1:0\nhttp: 203.0.113.1:0\ndata: /dev/null\ntls-cert: /missing.pem\ntls-key: /missing.key\namqps: 127.0.0.1:0\n")
	command(t, "", "serve", "--check", "--config", path).
		want(t, exitFailure, path+":1: amqp", path+":2: http", path+":3: data directory", path+":4: tls for clients: open /missing.pem")
}

func TestWhatVariablesSayWrongIsTheirs(t *testing.T) {
	t.Setenv("MIRRORMQ_HEARTBEAT", "70000s")
	t.Setenv("MIRRORMQ_GROUPS", "999")
	t.Setenv("MIRRORMQ_LOGLEVEL", "debug")
	command(t, "", "serve", "--check", "--groups", "998").want(t, exitUsage, "MIRRORMQ_HEARTBEAT: heartbeat 19h26m40s", "mirrormq: groups 998")
	r := command(t, "", "serve", "--check", "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "-", "--groups", "1", "--heartbeat", "1m").want(t, exitOK)
	if !strings.Contains(r.stdout, "MIRRORMQ_LOGLEVEL means nothing; did you mean MIRRORMQ_LOG_LEVEL?") {
		t.Errorf("the misspelt variable is not reported: %s", r.stdout)
	}
}

func TestCheckSaysUntilWhenCertificatesAreValid(t *testing.T) {
	a := testcert.NewAuthority(t)
	for _, c := range []struct {
		end  time.Time
		want string
	}{
		{time.Now().Add(time.Hour), ": valid until "},
		{time.Now().Add(-time.Hour), ": others refuse it: it has expired on "},
	} {
		own := a.IssueUntil("b1", c.end)
		r := command(t, "", "serve", "--check", "--data", t.TempDir(), "--amqp", "-", "--http", "-",
			"--amqps", "127.0.0.1:0", "--tls-cert", own.CertFile, "--tls-key", own.KeyFile).want(t, exitOK)
		if want := own.CertFile + c.want + c.end.UTC().Format(time.DateOnly); !strings.Contains(r.stdout, want) || r.stderr != "" {
			t.Errorf("no %q in: %s%s", want, r.stdout, r.stderr)
		}
	}
}
