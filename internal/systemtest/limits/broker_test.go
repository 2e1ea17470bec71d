package limits

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// broker is a broker process with limited memory.
type broker struct {
	*launch.Broker
	amqp, http string
	cage       *cage
	crowded    bool // true while all cases of TestCases run at once
}

// start starts a broker and waits until it is ready. The test fails if the broker exits early.
func start(t *testing.T, binary string, bytes int64, args ...string) *broker {
	t.Helper()
	return startCluster(t, binary, 1, bytes, 0, args...)[0]
}

// startCluster is like start for n brokers, each with limits of its own on memory and open files.
func startCluster(t *testing.T, binary string, n int, bytes int64, files int, args ...string) (brokers []*broker) {
	t.Helper()
	cluster := systemtest.StartCluster(t, launch.MirrorMQ{Binary: binary}, launch.Config{
		Dir: t.TempDir(), Args: append([]string{"--disk-free-limit", "1MiB", "--log-level", "warn"}, args...),
		Enter: func() []string {
			b := &broker{cage: newCage(t, bytes)}
			brokers = append(brokers, b)
			return b.cage.enter(files)
		},
	}, n)
	for i, b := range brokers {
		b.Broker = cluster.Brokers[i]
		b.amqp, b.http = fmt.Sprint("127.0.0.1:", b.Config.AMQPPort), fmt.Sprint("127.0.0.1:", b.Config.HTTPPort)
		watched := make(chan error, 1)
		go func() { watched <- b.cage.watch(b.Process) }()
		t.Cleanup(func() {
			if err := errors.Join(b.stop(t), <-watched); err != nil {
				t.Error(err)
			}
		})
	}
	return brokers
}

func (b *broker) hasEnded() bool { return b.State() != nil }

// stop stops the broker. It returns an error if the broker has already exited.
func (b *broker) stop(t *testing.T) error {
	t.Logf("the broker used at most %d MiB", b.cage.used(b.PID()))
	if b.hasEnded() {
		return fmt.Errorf("the broker exited unexpectedly: %v", b.State())
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	return b.Stop(ctx)
}

// lines counts how often a text occurs in the broker's output.
func (b *broker) lines(with string) int { return strings.Count(b.Tail(1<<30), with) }

func (b *broker) url(user, password string) string {
	return fmt.Sprintf("amqp://%s:%s@%s/", user, password, b.amqp)
}

func (b *broker) dial() (*amqp091.Connection, error) {
	return amqp091.DialConfig(b.url("guest", "guest"), amqp091.Config{Heartbeat: time.Minute, Dial: amqp091.DefaultDial(30 * time.Second)})
}

// channel opens a channel on a new connection, which the caller must close.
func (b *broker) channel() (*amqp091.Connection, *amqp091.Channel, error) {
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

// api returns a client of the broker's HTTP API.
func (b *broker) api() systemtest.API { return systemtest.API{URL: b.HTTPURL()} }

// pause sleeps for d, or until the test ends.
func pause(t *testing.T, d time.Duration) { _ = base.Sleep(t.Context(), d) }
