package links

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
)

// sharedBroker is a broker that starts when a test first needs it, and runs until all tests have ended.
type sharedBroker struct {
	once    sync.Once
	dir     string
	running *launch.Broker
	err     error
}

var sharedRabbitMQ, sharedMirrorMQ sharedBroker

func TestMain(m *testing.M) {
	code := m.Run()
	sharedRabbitMQ.stop()
	sharedMirrorMQ.stop()
	os.Exit(code)
}

func (s *sharedBroker) start(t *testing.T, program launch.Program, config launch.Config) *launch.Broker {
	t.Helper()
	s.once.Do(func() {
		if s.dir, s.err = os.MkdirTemp("", "links-"); s.err != nil {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
		defer cancel()
		config.Dir = s.dir
		s.running, s.err = launch.Start(ctx, program, config)
	})
	must(t, s.err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the output of %s ends with:\n%s", program.Name(), s.running.Tail(2000))
		}
	})
	return s.running
}

func (s *sharedBroker) stop() {
	if s.running != nil {
		s.running.Kill()
	}
	_ = os.RemoveAll(s.dir) // A leftover temporary directory is harmless.
}

// onRabbitMQ returns a new vhost of the shared RabbitMQ, which also speaks AMQP 1.0.
func onRabbitMQ(t *testing.T) *site {
	t.Helper()
	systemtest.Suite(t)
	plugins := []string{"rabbitmq_shovel_management", "rabbitmq_federation_management", "rabbitmq_amqp1_0"}
	return newSite(t, sharedRabbitMQ.start(t, peer.RabbitMQ(t), launch.Config{HTTP: true, Plugins: plugins}))
}

// onMirrorMQ returns a new vhost of the shared MirrorMQ.
func onMirrorMQ(t *testing.T) *site {
	t.Helper()
	systemtest.Suite(t)
	return newSite(t, sharedMirrorMQ.start(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, launch.Config{}))
}

// onOwnMirrorMQ returns a vhost of a MirrorMQ that no other test uses.
func onOwnMirrorMQ(t *testing.T, vhost string) *site {
	t.Helper()
	systemtest.Suite(t)
	own := new(sharedBroker)
	t.Cleanup(own.stop)
	return newNamedSite(t, own.start(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, launch.Config{}), vhost)
}

// bothWays runs a test twice in parallel: with messages that flow from RabbitMQ to MirrorMQ, and the
// reverse.
func bothWays(t *testing.T, test func(t *testing.T, from, to *site)) {
	t.Parallel()
	t.Run("from RabbitMQ", func(t *testing.T) {
		t.Parallel()
		test(t, onRabbitMQ(t), onMirrorMQ(t))
	})
	t.Run("to RabbitMQ", func(t *testing.T) {
		t.Parallel()
		test(t, onMirrorMQ(t), onRabbitMQ(t))
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// numbered returns n bodies: the prefix, followed by 0, 1, 2 and so on.
func numbered(prefix string, n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, fmt.Sprint(prefix, i))
	}
	return bodies
}
