//go:build unix

package programs

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// broker is a broker that keeps its data and its ports when it is started again. The test itself
// always uses the port without TLS.
type broker struct {
	*launch.Broker
	t          *testing.T
	config     launch.Config
	tlsAddress string
}

func newBroker(t *testing.T) *broker {
	t.Helper()
	port, err := launch.FreePort()
	must(t, err)
	return &broker{t: t, config: launch.Config{Dir: t.TempDir()}, tlsAddress: fmt.Sprintf("127.0.0.1:%d", port)}
}

func (b *broker) start(args ...string) {
	b.t.Helper()
	b.config.Args = args
	started := systemtest.Start(b.t, launch.MirrorMQ{Binary: systemtest.Binary(b.t)}, b.config)
	b.Broker, b.config = started, started.Config
}

func (b *broker) startWithTLS(c testcert.Certificate) {
	b.t.Helper()
	b.start("--amqps", b.tlsAddress, "--tls-cert", c.CertFile, "--tls-key", c.KeyFile)
}

// crash freezes the broker for longer than a program's pause between messages, and then kills it.
// So the program has published a message that the broker never reads.
func (b *broker) crash() {
	b.t.Helper()
	must(b.t, syscall.Kill(b.PID(), syscall.SIGSTOP))
	<-time.After(2 * time.Second)
	b.Kill()
}

func (b *broker) channel() *amqp091.Channel {
	b.t.Helper()
	_, channel := systemtest.Connect(b.t, b.URL())
	return channel
}

// holdOrders takes the next n orders away from the program's consumer, and never acks them. So the
// program can receive them only after a restart, from the broker's disk.
func (b *broker) holdOrders(n int) {
	b.t.Helper()
	deliveries, err := b.channel().Consume("orders", "", false, false, false, false, amqp091.Table{"x-priority": 1})
	must(b.t, err)
	for range n {
		select {
		case d := <-deliveries:
			if d.DeliveryMode != amqp091.Persistent {
				b.t.Fatalf("%q has the delivery mode %d, want a persistent message", d.Body, d.DeliveryMode)
			}
		case <-time.After(patience):
			b.t.Fatalf("waited %s for the program to publish", patience)
		}
	}
}

// request sends a request to the HTTP API, and decodes the answer into out. It must succeed.
func (b *broker) request(method, path, body string, out any) {
	b.t.Helper()
	must(b.t, systemtest.API{URL: b.HTTPURL()}.Call(b.t.Context(), method, path, body, out))
}
