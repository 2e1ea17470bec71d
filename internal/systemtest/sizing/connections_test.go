package sizing

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// A client that has sent a large message keeps the largest buffers of TLS, and a grown stack.
var largeMessage = amqp091.Publishing{Body: make([]byte, 40_000)}

func TestIdleClientsAreRefusedBeforeTheyRaiseTheAlarm(t *testing.T) {
	for _, scheme := range []string{"amqp", "amqps"} {
		t.Run(scheme, func(t *testing.T) {
			b, dial := startInHalfAGiB(t, scheme)
			_, publisher := systemtest.Connect(t, b.URL())
			declare(t, publisher, true, "q")
			before := nodeOf(t, b)
			clients := connectUntilRefused(t, b, dial)
			after := nodeOf(t, b)
			t.Logf("%d clients take %d KiB each, and the broker %d of %d MiB",
				clients, (after.MemoryUsed-before.MemoryUsed)/int64(clients)>>10, after.MemoryUsed/mib, after.MemoryLimit/mib)
			if least := map[string]int{"amqp": 5000, "amqps": 1500}[scheme]; clients < least {
				t.Errorf("the broker takes %d clients, want at least %d", clients, least)
			}
			if after.SocketsUsed < after.SocketsTotal {
				t.Errorf("the API shows %d of %d connections, want it to show the limit as reached", after.SocketsUsed, after.SocketsTotal)
			}
			testsupport.Must(t, publisher.Confirm(false))
			for range 1000 {
				sendLarge(t, b, publisher, "q")
			}
		})
	}
}

// startInHalfAGiB starts a broker with the default limits, and returns how a client of the given scheme reaches it.
func startInHalfAGiB(t *testing.T, scheme string) (*launch.Broker, func() (*amqp091.Connection, error)) {
	systemtest.Suite(t)
	group, err := systemtest.NewControlGroup(t, "memory")
	if err != nil {
		testsupport.Impossible(t, "a control group needs root: "+err.Error())
	}
	testsupport.Must(t, group.LimitMemory(512*mib))
	port, err := launch.FreePort()
	testsupport.Must(t, err)
	authority := testcert.NewAuthority(t)
	server, address := authority.Issue("server"), fmt.Sprintf("127.0.0.1:%d", port)
	b := systemtest.Start(t, launch.MirrorMQ{Binary: systemtest.Binary(t)}, launch.Config{
		Dir: t.TempDir(), Enter: group.Enter,
		Args: []string{"--amqps", address, "--tls-cert", server.CertFile, "--tls-key", server.KeyFile},
	})
	if scheme == "amqp" {
		return b, func() (*amqp091.Connection, error) { return amqp091.Dial(b.URL()) }
	}
	return b, func() (*amqp091.Connection, error) {
		return amqp091.DialTLS("amqps://guest:guest@"+address, &tls.Config{RootCAs: authority.Roots()})
	}
}

// connectUntilRefused returns the number of clients that got in. Each sends one large message, and stays.
func connectUntilRefused(t *testing.T, b *launch.Broker, dial func() (*amqp091.Connection, error)) (clients int) {
	for ; ; clients++ {
		connection, err := dial()
		if err != nil && strings.Contains(err.Error(), "node connection limit") {
			return clients
		}
		testsupport.Must(t, err)
		t.Cleanup(func() { _ = connection.CloseDeadline(time.Now()) })
		channel, err := connection.Channel()
		testsupport.Must(t, err)
		testsupport.Must(t, channel.Confirm(false))
		sendLarge(t, b, channel, "nowhere")
	}
}

func sendLarge(t *testing.T, b *launch.Broker, channel *amqp091.Channel, queue string) {
	confirm, err := channel.PublishWithDeferredConfirm("", queue, false, false, largeMessage)
	testsupport.Must(t, err)
	select {
	case <-confirm.Done():
	case <-time.After(wait.Patience):
	}
	if !confirm.Acked() {
		node := nodeOf(t, b)
		t.Fatalf("a publish is not confirmed beside %d connections (memory alarm: %t), want a confirm", node.SocketsUsed, node.MemoryAlarm)
	}
}

func nodeOf(t *testing.T, b *launch.Broker) apitypes.Node {
	var nodes []apitypes.Node
	testsupport.Must(t, systemtest.API{URL: b.HTTPURL()}.Get(t.Context(), "/api/nodes", &nodes))
	return nodes[0]
}
