package storagetest

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/internal/freeport"
)

const (
	queueName = "storage"
	// patience is the timeout for a broker to start or to exit.
	patience = 20 * time.Second
)

type broker struct {
	command *exec.Cmd
	output  *bytes.Buffer // safe to read only after the process has exited
	url     string
	exited  chan struct{}
}

// start starts a broker, and reports whether it became ready before it exited.
func start(t *testing.T, binary, dir string) (b *broker, ready bool) {
	t.Helper()
	addresses, err := freeport.Addresses(2)
	if err != nil {
		t.Fatal(err)
	}
	b = &broker{output: &bytes.Buffer{}, exited: make(chan struct{}), url: fmt.Sprintf("amqp://guest:guest@%s/", addresses[0])}
	b.command = exec.Command(binary, "serve", "--name", "storage", "--data", filepath.Join(dir, "data"),
		"--amqp", addresses[0], "--http", addresses[1], "--disk-free-limit", "1")
	b.command.Stdout, b.command.Stderr = b.output, b.output
	b.command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := b.command.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = b.command.Wait() // The output explains a failure better than this error.
		close(b.exited)
	}()
	t.Cleanup(b.kill)
	deadline := time.After(patience)
	for {
		if response, err := http.Get("http://" + addresses[1] + "/readyz"); err == nil {
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return b, true
			}
		}
		select {
		case <-b.exited:
			return b, false
		case <-deadline:
			b.kill()
			t.Fatalf("the broker is not ready after %v:\n%s", patience, b.output)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

func mustStart(t *testing.T, binary, dir string) *broker {
	t.Helper()
	b, ready := start(t, binary, dir)
	if !ready {
		t.Fatalf("the broker did not start:\n%s", b.output)
	}
	return b
}

func (b *broker) kill() {
	_ = b.command.Process.Kill() // The process may have exited already.
	<-b.exited
}

// pause suspends the process, and waits until all its threads have stopped.
func (b *broker) pause() error {
	if err := b.command.Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	for {
		err := unix.Waitid(unix.P_PID, b.command.Process.Pid, nil, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

func (b *broker) resume() error { return b.command.Process.Signal(syscall.SIGCONT) }

// ledger records the messages that were confirmed.
type ledger struct {
	mu struct {
		sync.Mutex
		next      int
		confirmed map[string]bool
	}
}

func (l *ledger) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.confirmed)
}

// publish publishes n messages of up to size bytes, and waits for confirms after each batch. It
// stops early if the connection breaks.
func (l *ledger) publish(url string, n, size int) error {
	connection, err := amqp.Dial(url)
	if err != nil {
		return err
	}
	defer connection.Close()
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	if _, err := channel.QueueDeclare(queueName, true, false, false, false, nil); err != nil {
		return err
	}
	if err := channel.Confirm(false); err != nil {
		return err
	}
	const window = 20
	for ; n > 0; n -= window {
		var waiting []*amqp.DeferredConfirmation
		var names []string
		for range min(n, window) {
			l.mu.Lock()
			l.mu.next++
			name := fmt.Sprintf("%08d", l.mu.next)
			l.mu.Unlock()
			body := append([]byte(name), make([]byte, len(names)*size/window)...)
			c, err := channel.PublishWithDeferredConfirm("", queueName, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
			if err != nil {
				return err
			}
			waiting, names = append(waiting, c), append(names, name)
		}
		for k, c := range waiting {
			if !c.Wait() {
				return errors.New("not confirmed")
			}
			l.mu.Lock()
			l.mu.confirmed[names[k]] = true
			l.mu.Unlock()
		}
	}
	return nil
}

// missing consumes the whole queue, and returns how many confirmed messages were not in the queue.
func (l *ledger) missing(url string) (int, error) {
	connection, err := amqp.Dial(url)
	if err != nil {
		return 0, err
	}
	defer connection.Close()
	channel, err := connection.Channel()
	if err != nil {
		return 0, err
	}
	queue, err := channel.QueueDeclarePassive(queueName, true, false, false, false, nil)
	if err != nil {
		return 0, err
	}
	deliveries, err := channel.Consume(queueName, "", false, false, false, false, nil)
	if err != nil {
		return 0, err
	}
	if err := channel.Qos(10, 0, false); err != nil {
		return 0, err
	}
	got := map[string]bool{}
	for range queue.Messages {
		d, ok := <-deliveries
		if !ok || len(d.Body) < 8 {
			return 0, fmt.Errorf("after %d of %d messages: got a body of %d bytes (channel open: %t), want at least 8 bytes", len(got), queue.Messages, len(d.Body), ok)
		}
		got[string(d.Body[:8])] = true
		if err := d.Ack(false); err != nil {
			return 0, err
		}
	}
	// The broker answers the purge only after it has written the earlier acks.
	if _, err := channel.QueuePurge(queueName, false); err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for name := range l.mu.confirmed {
		if !got[name] {
			n++
		}
	}
	return n, nil
}
