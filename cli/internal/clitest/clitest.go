// Package clitest runs mirrormq's commands for tests, in the test's process or as child processes.
package clitest

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/urfave/cli/v2"
	"go.uber.org/goleak"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// Result holds the exit code and output of a command.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// Run runs a command line as main would.
func Run(t *testing.T, stdin string, args ...string) Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	stdout, stderr := NewWatched(), NewWatched() // Like files, they take writes from several goroutines.
	code := Execute(ctx, append([]string{"mirrormq"}, args...), strings.NewReader(stdin), stdout, stderr)
	return Result{code, stdout.String(), stderr.String()}
}

// Want fails the test if the exit code is not the given one, or if one of the given texts is missing
// from standard error.
func (r Result) Want(t *testing.T, code int, texts ...string) Result {
	t.Helper()
	if r.Code != code {
		t.Fatalf("exit code %d, want %d\nstdout: %s\nstderr: %s", r.Code, code, r.Stdout, r.Stderr)
	}
	for _, text := range texts {
		if !strings.Contains(r.Stderr, text) {
			t.Fatalf("standard error lacks %q:\n%s", text, r.Stderr)
		}
	}
	return r
}

// WantOut fails the test if standard output differs from the given text.
func (r Result) WantOut(t *testing.T, stdout string) {
	t.Helper()
	if r.Stdout != stdout {
		t.Fatalf("standard output %q, want %q", r.Stdout, stdout)
	}
}

// WantMessages fails the test if a successful command printed unexpected output. Such output means
// that a message was lost, duplicated or reordered.
func (r Result) WantMessages(t *testing.T, bodies string) Result {
	t.Helper()
	if r.Code == exit.OK && r.Stdout != bodies {
		t.Fatalf("BROKEN PROMISE: got the messages %q, want %q", r.Stdout, bodies)
	}
	return r
}

// Watched is an io.Writer that lets other goroutines wait until a given text has been written.
type Watched struct {
	mu   sync.Mutex
	text strings.Builder
	more *sync.Cond
}

// NewWatched returns an empty Watched.
func NewWatched() *Watched {
	w := &Watched{}
	w.more = sync.NewCond(&w.mu)
	return w
}

func (w *Watched) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text.Write(b)
	w.more.Broadcast()
	return len(b), nil
}

// String returns the output so far.
func (w *Watched) String() string { return w.Await("", 0) }

// WaitFor waits until the output contains the given text, and returns all output.
func (w *Watched) WaitFor(t *testing.T, part string) string {
	t.Helper()
	return w.WaitForCount(t, part, min(len(part), 1))
}

// WaitForCount waits until the text occurs the given number of times in the output. It returns all output.
func (w *Watched) WaitForCount(t *testing.T, part string, count int) string {
	t.Helper()
	text := w.Await(part, count)
	if strings.Count(text, part) < count {
		t.Fatalf("timed out waiting for %q; output so far: %s", part, text)
	}
	return text
}

// Await is like WaitForCount, but gives up after a minute without failing the test.
func (w *Watched) Await(part string, count int) string {
	deadline := time.Now().Add(time.Minute)
	defer time.AfterFunc(time.Minute, func() { _, _ = w.Write(nil) }).Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	for strings.Count(w.text.String(), part) < count && time.Now().Before(deadline) {
		w.more.Wait()
	}
	return w.text.String()
}

// AsCommand is the environment variable that makes the test binary run as mirrormq.
const AsCommand = "MIRRORMQ_TEST_AS_COMMAND"

// Process is mirrormq running as a child process, for tests of long-running commands and signals.
type Process struct {
	Cmd            *exec.Cmd
	Stdin          io.WriteCloser
	Stdout, Stderr *Watched
	Ended          chan struct{} // closed when the process has exited
}

// Start runs a command line in a child process, and kills the process when the test ends.
func Start(t *testing.T, args ...string) *Process {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	p := &Process{Cmd: exec.Command(self, args...), Stdout: NewWatched(), Stderr: NewWatched(), Ended: make(chan struct{})}
	p.Cmd.Env = append(os.Environ(), AsCommand+"=1")
	p.Cmd.Stdout, p.Cmd.Stderr = p.Stdout, p.Stderr
	if p.Stdin, err = p.Cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := p.Cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.Ended)
		_ = p.Cmd.Wait() // The exit code is in ProcessState.
	}()
	t.Cleanup(func() {
		_ = p.Cmd.Process.Kill() // Fails harmlessly if the process has exited.
		<-p.Ended
	})
	return p
}

// Signal sends a signal and returns the exit code.
func (p *Process) Signal(t *testing.T, s os.Signal) int {
	t.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
	<-p.Ended
	return p.Cmd.ProcessState.ExitCode()
}

// SignalTo sends a signal to a process that is not the test's child.
func SignalTo(pid int, s os.Signal) error {
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	return p.Signal(s)
}

// UniqueName returns a queue or exchange name that is unique to this test.
func UniqueName(t *testing.T) string {
	return fmt.Sprintf("cli-test-%d-%d-%s", os.Getpid(), time.Now().UnixNano(), strings.ReplaceAll(t.Name(), "/", "-"))
}

// A Program executes a command line and returns its exit code, as command.Run does.
type Program func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int

// Execute is the program under test. Main sets it, because importing package command here would
// create an import cycle.
var Execute Program

// Main runs a package's tests, or acts as mirrormq in a process that Start has started.
func Main(m *testing.M, main func(version string) int, program Program) {
	if os.Getenv(AsCommand) != "" {
		os.Exit(main("")) // A test has started this process to act as mirrormq.
	}
	// By default, a child process that runs with the race detector waits a second before it exits.
	_ = os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	cli.HelpFlag = sharedFlag{cli.HelpFlag.(*cli.BoolFlag)}
	Execute = program
	goleak.VerifyTestMain(m)
}

// sharedFlag lets concurrent commands use one global flag. BoolFlag.Apply writes to the flag, so
// sharedFlag calls that method on a copy of the flag.
type sharedFlag struct{ *cli.BoolFlag }

// Apply implements cli.Flag.
func (f sharedFlag) Apply(set *flag.FlagSet) error {
	own := *f.BoolFlag
	return own.Apply(set)
}
