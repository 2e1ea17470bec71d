package serve

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestServeKeepsMessagesAcrossACleanStop(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	s := clitest.ServeAt(t, data)
	clitest.Run(t, "a\nb\n", "publish", "--declare", "q", "--url", s.AMQP).Want(t, exit.OK, "2 messages published, 2 confirmed")
	r := clitest.Run(t, "", "queues", "--api", s.HTTP).Want(t, exit.OK)
	if !regexp.MustCompile(`/ +q +classic +running +2 +0 `).MatchString(r.Stdout) {
		t.Errorf("mirrormq queues printed %s, want q with 2 ready messages", r.Stdout)
	}
	r = clitest.Run(t, "", "status", "--api", s.HTTP).Want(t, exit.OK)
	if !strings.Contains(r.Stdout, "2 ready, 0 unacknowledged") || !strings.Contains(r.Stdout, "leader") {
		t.Errorf("mirrormq status printed %s, want 2 ready messages and a leader", r.Stdout)
	}
	clitest.Run(t, "", "queue", "declare", "s", "--type", "stream", "--url", s.AMQP).Want(t, exit.OK)
	clitest.Run(t, "", "publish", "s", "x", "--url", s.AMQP).Want(t, exit.OK)
	clitest.Run(t, "", "log", "verify", data).Want(t, exit.Failure, "hint: stop the broker first")
	s.End(t)

	if r := clitest.Run(t, "", "log", "verify", data).Want(t, exit.OK); !strings.Contains(r.Stdout, "every checksum is right") {
		t.Errorf("log verify printed %s, want no damage", r.Stdout)
	}
	if r := clitest.Run(t, "", "log", "inspect", data).Want(t, exit.OK); !strings.Contains(r.Stdout, "entry") {
		t.Errorf("log inspect printed %s, want an entry", r.Stdout)
	}
	segments, _ := filepath.Glob(filepath.Join(data, "streams", "*", "*", "*.segment"))
	if err := os.Truncate(segments[0], 1); err != nil {
		t.Fatal(err)
	}
	if r := clitest.Run(t, "", "log", "verify", data).Want(t, exit.Damaged, "hint: keep these files"); !strings.Contains(r.Stdout, segments[0]+" at byte 0") {
		t.Errorf("log verify printed %s, want the stream's file and the position", r.Stdout)
	}
	streams, away := filepath.Join(data, "streams"), filepath.Join(t.TempDir(), "volume")
	testsupport.Must(t, os.Rename(streams, away))
	clitest.Run(t, "", "log", "verify", data).Want(t, exit.Damaged, "hint: mount the volume")
	clitest.Run(t, "", "serve", "--check", "--data", data, "--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0").Want(t, exit.Damaged, "hint: mount the volume")
	testsupport.Must(t, os.Rename(away, streams))
	s = clitest.ServeAt(t, data)
	clitest.Run(t, "", "consume", "q", "--url", s.AMQP).WantMessages(t, "a\nb\n").Want(t, exit.OK)
	s.End(t)
}

func TestServeSaysWhyItDoesNotStart(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	clitest.Run(t, "", "serve", "--data", t.TempDir(), "--amqp", l.Addr().String(), "--http", "-").
		Want(t, exit.Failure, "address already in use", " listens there; stop it")

	clitest.Run(t, "", "serve", "--data", t.TempDir(), "--amqp", "203.0.113.1:0", "--http", "-").Want(t, exit.Failure, "amqp: listen tcp 203.0.113.1:0")

	data := t.TempDir()
	s := clitest.ServeAt(t, data)
	clitest.Run(t, "", "serve", "--data", data, "--amqp", "127.0.0.1:0", "--http", "-").Want(t, exit.Failure, "hint: another broker uses this --data directory")
	s.End(t)
}

func TestProfiler(t *testing.T) {
	t.Parallel()
	s := clitest.ServeAt(t, t.TempDir(), "--pprof", "127.0.0.1:0")
	m := regexp.MustCompile(`address=(http://\S+/debug/pprof/)`).FindStringSubmatch(s.Stderr.WaitFor(t, "profiler is on"))
	if m == nil {
		t.Fatal("the log does not contain the profiler's address")
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := client.Get(m[1])
	if err != nil {
		t.Fatal(err)
	}
	_ = answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		t.Fatalf("the profiler responded with %s, want 200", answer.Status)
	}
	s.End(t)
}

func TestDiskErrorsGetAHint(t *testing.T) {
	for cause, want := range map[error]string{
		syscall.ENOSPC: "make room",
		syscall.EDQUOT: "make room",
		syscall.EIO:    "dmesg",
		syscall.EROFS:  "ReadWritePaths",
	} {
		var f *exit.Error
		if err := startError(fmt.Errorf("log: open: %w", &os.PathError{Op: "write", Path: "wal", Err: cause})); !errors.As(err, &f) || !strings.Contains(f.Hint, want) || f.Code != exit.Failure {
			t.Errorf("%v: got %+v, want exit code 1 and a hint with %q", cause, err, want)
		}
	}
}
