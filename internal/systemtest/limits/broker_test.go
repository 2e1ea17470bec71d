package limits

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/freeport"
)

// broker is a broker process with limited memory.
type broker struct {
	amqp, http string
	cage       *cage
	command    *exec.Cmd
	output     string // the path of the file that receives the broker's output
	ended      chan struct{}
	crowded    bool // true while all cases of TestCases run at once
}

// start starts a broker and waits until it is ready. The test fails if the broker exits early.
func start(t *testing.T, binary string, bytes int64, args ...string) *broker {
	t.Helper()
	return startWith(t, binary, bytes, 0, args...)
}

// startWith is like start, with a limit on open files.
func startWith(t *testing.T, binary string, bytes int64, files int, args ...string) *broker {
	t.Helper()
	b := launch(t, binary, bytes, files, "limits", args...)
	b.awaitReady(t)
	return b
}

// launch starts a broker without waiting for it. The test fails if the broker exits early.
func launch(t *testing.T, binary string, bytes int64, files int, name string, args ...string) *broker {
	t.Helper()
	addresses, err := freeport.Addresses(2)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	b := &broker{amqp: addresses[0], http: addresses[1], cage: newCage(t, bytes), output: filepath.Join(dir, "output"), ended: make(chan struct{})}
	output, err := os.Create(b.output)
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close() // The process has a descriptor of its own.
	b.command = b.cage.command(files, binary, append([]string{
		"serve", "--name", name, "--data", filepath.Join(dir, "data"), "--amqp", b.amqp, "--http", b.http,
		"--disk-free-limit", "1MiB", "--log-level", "warn",
	}, args...)...)
	b.command.Stdout, b.command.Stderr = output, output
	if err := b.command.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = b.command.Wait() // ProcessState has the exit status.
		close(b.ended)
	}()
	go func() {
		if err := b.cage.watch(b.command.Process, b.ended); err != nil {
			t.Error(err) // Calling t.Error here is safe: the test does not end before the broker does.
		}
	}()
	t.Cleanup(func() { b.stop(t) })
	return b
}

func (b *broker) awaitReady(t *testing.T) {
	t.Helper()
	for b.get(t.Context(), "/readyz") != nil {
		if b.hasEnded() || t.Context().Err() != nil {
			t.Fatalf("the broker did not start:\n%s", b.tail())
		}
		wait(t, 20*time.Millisecond)
	}
}

func (b *broker) hasEnded() bool { return base.IsClosed(b.ended) }

// stop stops the broker, and fails the test if the broker has already exited.
func (b *broker) stop(t *testing.T) {
	if b.hasEnded() {
		t.Errorf("the broker exited unexpectedly: %v, %d MiB used\n%s", b.command.ProcessState, b.cage.used(b.command.Process.Pid), b.tail())
		return
	}
	t.Logf("the broker used at most %d MiB", b.cage.used(b.command.Process.Pid))
	_ = b.command.Process.Signal(syscall.SIGTERM) // The process may have just exited.
	patience := time.NewTimer(30 * time.Second)
	defer patience.Stop()
	select {
	case <-b.ended:
	case <-patience.C:
		_ = b.command.Process.Kill()
		<-b.ended
		t.Errorf("the broker did not stop:\n%s", b.tail())
	}
}

// tail returns the end of the broker's output.
func (b *broker) tail() string {
	text, _ := os.ReadFile(b.output) // Partial output is good enough for a failure message.
	return string(text[max(0, len(text)-4096):])
}

// lines counts how often a text occurs in the broker's output.
func (b *broker) lines(with string) int {
	text, _ := os.ReadFile(b.output)
	return strings.Count(string(text), with)
}

func (b *broker) url(user, password string) string {
	return fmt.Sprintf("amqp://%s:%s@%s/", user, password, b.amqp)
}

func (b *broker) dial() (*amqp.Connection, error) {
	return amqp.DialConfig(b.url("guest", "guest"), amqp.Config{Heartbeat: time.Minute, Dial: amqp.DefaultDial(30 * time.Second)})
}

// channel opens a channel on a new connection, which the caller must close.
func (b *broker) channel() (*amqp.Connection, *amqp.Channel, error) {
	connection, err := b.dial()
	if err != nil {
		return nil, nil, err
	}
	channel, err := connection.Channel()
	if err != nil {
		connection.Close()
		return nil, nil, err
	}
	return connection, channel, nil
}

// ask makes a request as an administrator, and returns the status and up to 64 KiB of the body.
func (b *broker) ask(ctx context.Context, method, path, body string) (status int, text string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 40*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "http://"+b.http+path, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	request.Close = true
	request.SetBasicAuth("guest", "guest")
	answer, err := http.DefaultClient.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return 0, "", failed.Err // Leave out the path, which may be very long.
	}
	defer answer.Body.Close()
	read, err := io.ReadAll(io.LimitReader(answer.Body, 64<<10))
	return answer.StatusCode, string(read), err
}

// get sends a GET and returns an error unless the status is 200.
func (b *broker) get(ctx context.Context, path string) error {
	status, text, err := b.ask(ctx, http.MethodGet, path, "")
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s: %d %s, want 200", path, status, text)
	}
	return err
}

// wait sleeps for d, or until the test ends.
func wait(t *testing.T, d time.Duration) { _ = base.Sleep(t.Context(), d) }
