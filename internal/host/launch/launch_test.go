package launch

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// TestMain makes the test binary act as a fake broker if LAUNCH_TEST_BROKER is set.
func TestMain(m *testing.M) {
	if how := os.Getenv("LAUNCH_TEST_BROKER"); how != "" {
		os.Exit(playBroker(how, os.Getenv("LAUNCH_TEST_ADDRESS")))
	}
	goleak.VerifyTestMain(m)
}

// playBroker acts as a broker that reports readiness at the given address until it gets SIGTERM. In
// mode "ends" it prints a message and exits at once. In mode "stubborn" it ignores SIGTERM.
func playBroker(how, address string) int {
	if how == "ends" {
		fmt.Println("no disk today")
		return 3
	}
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	server := &http.Server{Addr: address, Handler: http.NotFoundHandler()}
	if how != "never" {
		http.HandleFunc("/readyz", func(http.ResponseWriter, *http.Request) {})
		server.Handler = nil
	}
	go func() { _ = server.ListenAndServe() }()
	for range terminated {
		if how != "stubborn" {
			return 0
		}
	}
	return 0
}

type fake struct {
	how     string
	cleaned *atomic.Int32
}

func (f fake) Name() string          { return "fake" }
func (f fake) find() (string, error) { return os.Executable() }
func (f fake) command(path string, c Config) (*exec.Cmd, error) {
	cmd := exec.Command(path)
	cmd.Env = append(os.Environ(), "LAUNCH_TEST_BROKER="+f.how, fmt.Sprintf("LAUNCH_TEST_ADDRESS=127.0.0.1:%d", c.HTTPPort))
	return cmd, nil
}

func (f fake) ready(ctx context.Context, c Config) error { return MirrorMQ{}.ready(ctx, c) }
func (f fake) formed(context.Context, []Config) error    { return nil }
func (f fake) url(c Config) string                       { return c.amqpURL() }
func (f fake) version(context.Context) string            { return "1" }
func (f fake) cleanup(Config) {
	if f.cleaned != nil {
		f.cleaned.Add(1)
	}
}

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestAStoppedBrokerRestartsOnTheSamePorts(t *testing.T) {
	var cleaned atomic.Int32
	config := Config{Dir: t.TempDir()}
	for range 2 {
		b, err := Start(within(t, 30*time.Second), fake{"serves", &cleaned}, config)
		testsupport.Must(t, err)
		if err := getOK(t.Context(), b.HTTPURL()+"/readyz"); err != nil {
			t.Error(err)
		}
		if err := b.Stop(within(t, 30*time.Second)); err != nil {
			t.Error(err)
		}
		select {
		case <-b.Done():
		default:
			t.Error("the broker still runs after Stop")
		}
		if config.HTTPPort != 0 && b.Config.HTTPPort != config.HTTPPort {
			t.Errorf("restarted at port %d, want %d", b.Config.HTTPPort, config.HTTPPort)
		}
		config = b.Config
	}
	if cleaned.Load() != 2 {
		t.Errorf("cleaned up %d times, want 2", cleaned.Load())
	}
}

func TestStartReportsTheOutputOfAFailedBroker(t *testing.T) {
	_, err := Start(within(t, 30*time.Second), fake{"ends", nil}, Config{Dir: t.TempDir()})
	if err == nil || !strings.Contains(err.Error(), "exit status 3") || !strings.Contains(err.Error(), "no disk today") {
		t.Errorf("Start returned %v, want exit status 3 and the broker's output", err)
	}
}

func TestABrokerThatNeverServesIsKilled(t *testing.T) {
	_, err := Start(within(t, 300*time.Millisecond), fake{"never", nil}, Config{Dir: t.TempDir()})
	testsupport.ExpectError(t, "Start", err, context.DeadlineExceeded)
}

func TestABrokerThatDoesNotStopIsKilled(t *testing.T) {
	b, err := Start(within(t, 30*time.Second), fake{"stubborn", nil}, Config{Dir: t.TempDir()})
	testsupport.Must(t, err)
	testsupport.ExpectError(t, "Stop", b.Stop(within(t, 100*time.Millisecond)), context.DeadlineExceeded)
	if err := b.Stop(t.Context()); err != nil {
		t.Errorf("the second Stop returned %v, want nil", err)
	}
}

func TestAMissingProgramYieldsErrAbsent(t *testing.T) {
	_, err := Start(t.Context(), MirrorMQ{Binary: "./no-such-program"}, Config{Dir: t.TempDir()})
	if !errors.Is(err, ErrAbsent) {
		t.Errorf("got %v, want ErrAbsent", err)
	}
}
