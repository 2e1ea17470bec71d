//go:build unix

package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// supervise sets up a fake supervisor for this process and its children. The returned function
// waits for the next notification.
func supervise(t *testing.T) (next func() string) {
	t.Helper()
	address := net.UnixAddr{Name: filepath.Join(t.TempDir(), "notify"), Net: "unixgram"}
	l, err := net.ListenUnixgram("unixgram", &address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	t.Setenv("NOTIFY_SOCKET", address.Name)
	t.Setenv("WATCHDOG_USEC", "200000")
	buffer := make([]byte, 4096)
	return func() string {
		t.Helper()
		_ = l.SetReadDeadline(time.Now().Add(30 * time.Second))
		n, err := l.Read(buffer)
		if err != nil {
			t.Fatalf("the supervisor got no further notification: %v", err)
		}
		return string(buffer[:n])
	}
}

func TestTheSupervisorReceivesTheBrokersStatus(t *testing.T) {
	next := supervise(t)
	told := func(want string) {
		t.Helper()
		for !strings.Contains(next(), want) {
		}
	}
	config := filepath.Join(t.TempDir(), "mirrormq.yaml")
	save(t, config, "stop-timeout: 20s")
	cmd := serveApart(t, config, clitest.NewWatched())
	told(statusStarting)
	told("READY=1\nSTATUS=clients are served")
	told("WATCHDOG=1")
	told("WATCHDOG=1")
	if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	told("RELOADING=1\n")
	told("READY=1\n")
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	told("STOPPING=1\nSTATUS=stopping\nEXTEND_TIMEOUT_USEC=25000000")
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

// serveWithoutMajority runs only b1 of a cluster of three brokers.
func serveWithoutMajority(t *testing.T) *clitest.Process {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return clitest.Start(t, "serve", "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "-",
		"--name", "b1", "--cluster", fmt.Sprintf("b1=127.0.0.1:0,b2=%s,b3=%[1]s", l.Addr()))
}

// Regression test: while a broker waited for its cluster, the watchdog killed it every minute.
func TestABrokerThatWaitsForOthersFeedsTheWatchdog(t *testing.T) {
	next := supervise(t)
	p := serveWithoutMajority(t)
	const waits = "STATUS=clients have to wait: b1 has no majority of the brokers: it can't reach b2, b3"
	whomItWaitsFor := regexp.MustCompile(`; this broker has no data.*`)
	for _, want := range []string{statusStarting, "READY=1\n" + waits, waits + "\nWATCHDOG=1", waits + "\nWATCHDOG=1"} {
		if got := whomItWaitsFor.ReplaceAllString(next(), ""); got != want {
			t.Fatalf("the supervisor got %q, want %q", got, want)
		}
	}
	if code := p.Signal(t, syscall.SIGTERM); code != exit.OK {
		t.Errorf("exit code %d after SIGTERM, want 0: %s", code, p.Stderr.WaitFor(t, ""))
	}
}

// Regression test: such a broker never told systemd anything, and stalled the boot.
func TestABrokerThatWaitsToJoinCountsAsStarted(t *testing.T) {
	next := supervise(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	clitest.Start(t, "serve", "--data", t.TempDir(), "--amqp", "127.0.0.1:0", "--http", "-", "--backbone", "127.0.0.1:0", "--join", l.Addr().String())
	const waits = "STATUS=clients have to wait: the cluster has not admitted this broker yet"
	for _, want := range []string{statusStarting, "READY=1\n" + waits, waits + "\nWATCHDOG=1"} {
		if got := next(); got != want {
			t.Fatalf("the supervisor got %q, want %q", got, want)
		}
	}
}

func TestCtrlCWhileWaitingForAMajorityExitsWith130(t *testing.T) {
	t.Parallel()
	p := serveWithoutMajority(t)
	p.Stderr.WaitFor(t, "clients are refused until most brokers can be reached")
	if code := p.Signal(t, os.Interrupt); code != exit.Interrupted {
		t.Errorf("exit code %d after Ctrl-C, want 130: %s", code, p.Stderr.WaitFor(t, ""))
	}
}

// halting is a fake broker that reports progress until the test sets its flag.
type halting struct{ halted atomic.Bool }

func (*halting) Condition() string { return "clients have to wait" }

func (h *halting) CheckProgress(context.Context) error {
	if h.halted.Load() {
		return errors.New("a loop does not answer")
	}
	return nil
}

func TestABrokerThatHaltsDoesNotFeedTheWatchdog(t *testing.T) {
	next := supervise(t)
	b, s := &halting{}, &supervisor{logger: slog.New(slog.DiscardHandler)}
	defer s.release()
	s.ready(t.Context(), b)
	for _, want := range []string{"READY=1\nSTATUS=clients have to wait", "STATUS=clients have to wait\nWATCHDOG=1"} {
		if got := next(); got != want {
			t.Fatalf("the supervisor got %q, want %q", got, want)
		}
	}
	b.halted.Store(true)
	const halted = "STATUS=no progress: a loop does not answer"
	got := next()
	for strings.HasSuffix(got, "\nWATCHDOG=1") { // Skip the notifications that were already in flight.
		got = next()
	}
	for range 3 {
		if got != halted {
			t.Fatalf("the supervisor got %q, want %q", got, halted)
		}
		got = next()
	}
	s.watched(newcomer{}) // A restarting broker feeds the watchdog again.
	for got == halted {
		got = next()
	}
	if !strings.HasSuffix(got, "as a new member of the cluster\nWATCHDOG=1") {
		t.Errorf("the supervisor got %q, want the new member's status and WATCHDOG=1", got)
	}
}
