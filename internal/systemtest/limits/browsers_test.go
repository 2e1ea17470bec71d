package limits

import (
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// TestBrowsersReconnect lets many clients of Web STOMP connect and subscribe to topics at once. Then they
// all lose their sockets and do so again. It measures how long an AMQP publisher waits meanwhile.
func TestBrowsersReconnect(t *testing.T) {
	needsFullSize(t)
	at, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	b := start(t, systemtest.Binary(t), 8<<30, "--web-stomp", at[0])
	longestWait := standApart(t, b)
	clients, empty := make([]*stomptest.Client, *vanishingClients), resident(b.PID(), "RssAnon:")
	for _, round := range []string{"connected", "reconnected"} {
		began, cpu := time.Now(), b.cpuTime()
		testsupport.Must(t, inParallel(len(clients), func(i int) (err error) {
			if clients[i] != nil {
				clients[i].Socket.Close()
			}
			clients[i], err = browse(t, at[0], i)
			return err
		}))
		took := time.Since(began)
		wait.For(t, "the old connections to end", func() bool { return b.hasConnections(t, len(clients)+2) })
		cpu = b.cpuTime() - cpu
		pause(t, 2*time.Second)
		longest := longestWait()
		if longest > maxVanishGap {
			t.Errorf("the publisher waited %v, want %v at most", longest, maxVanishGap)
		}
		t.Logf("%d clients %s in %v with %v of the broker's CPU time; the publisher waited %v at most; each client takes %d KiB of resident memory",
			len(clients), round, took.Round(time.Millisecond), cpu, longest.Round(time.Millisecond), (resident(b.PID(), "RssAnon:")-empty)/int64(len(clients))>>10)
	}
	connection, channel, err := b.channel()
	testsupport.Must(t, err)
	defer connection.Close()
	for i := range clients {
		testsupport.Must(t, channel.PublishWithContext(t.Context(), "amq.topic", fmt.Sprint("user.", i, ".news"), false, false, amqp091.Publishing{Body: fmt.Append(nil, i)}))
	}
	for i, c := range clients {
		c.Expect("MESSAGE", fmt.Sprint(i))
	}
}

// browse connects a client that subscribes to a topic of its own. It asks for heartbeats as stomp.js does,
// but promises none.
func browse(t *testing.T, address string, i int) (*stomptest.Client, error) {
	socket, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	c := stomptest.New(t, socket)
	if _, err := c.Upgrade("/ws", nil, "v12.stomp"); err != nil {
		return nil, err
	}
	ask := func(head, want string) error {
		err := c.Write(stomptest.Text(head))
		for err == nil {
			var f stomptest.Frame
			if f, err = c.Read(); f.Command == want {
				break
			} else if f.Command != "HEARTBEAT" {
				return errors.Join(fmt.Errorf("got %v, want %s", f, want), err)
			}
		}
		return err
	}
	if err := ask("CONNECT accept-version:1.2 heart-beat:0,10000", "CONNECTED"); err != nil {
		return nil, err
	}
	return c, ask(fmt.Sprintf("SUBSCRIBE id:s destination:/topic/user.%d.* receipt:r", i), "RECEIPT")
}
