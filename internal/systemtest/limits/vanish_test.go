package limits

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp"
)

var vanishingClients = flag.Int("clients", 10_000, "connections that break at once in TestClientsVanish and TestBrowsersReconnect")

const (
	// maxVanishGap is how long other clients may stall when many connections break at once.
	maxVanishGap = 1500 * time.Millisecond
	// heldEach is how many messages are published for each client.
	heldEach = 10
)

// vanishCase describes the consumers whose connections break.
type vanishCase struct {
	name     string
	queue    wire.QueueDeclare // If the queue has no name, each client declares its own queue.
	prefetch uint16
}

var vanishCases = []vanishCase{
	{"one queue", wire.QueueDeclare{Queue: "shared", Durable: true}, heldEach},
	{"one queue without prefetch", wire.QueueDeclare{Queue: "shared", Durable: true}, 0},
	{"single active consumer", wire.QueueDeclare{Queue: "shared", Durable: true, Arguments: wire.Table{"x-single-active-consumer": true}}, heldEach},
	{"durable queues", wire.QueueDeclare{Durable: true}, heldEach},
	{"exclusive queues", wire.QueueDeclare{Exclusive: true}, heldEach},
	{"auto-delete queues", wire.QueueDeclare{AutoDelete: true}, heldEach},
}

// TestClientsVanish resets the connections of many consumers that hold messages, and measures
// how long other clients of the same groups wait.
func TestClientsVanish(t *testing.T) {
	needsFullSize(t)
	binary := systemtest.Binary(t)
	for _, c := range vanishCases {
		t.Run(c.name, func(t *testing.T) {
			b := start(t, binary, 8<<30, "--groups", "1")
			clients := c.connect(t, b)
			testsupport.Must(t, c.publish(t, b))
			measureVanishing(t, b, clients)
		})
	}
}

func measureVanishing(t *testing.T, b *broker, clients []*rawConnection) {
	var bystanders []*bystander
	for _, name := range []string{"durable", "in-memory"} {
		s, err := standByQueue(t.Context(), b, name, name == "durable")
		testsupport.Must(t, err)
		defer s.end()
		bystanders = append(bystanders, s)
	}
	pause(t, 2*time.Second) // Let the broker write the last deliveries.
	for _, s := range bystanders {
		_, _, _ = s.since() // Reset the statistics. Any error is returned again by the next call.
	}
	began, cpu := time.Now(), b.cpuTime()
	for _, c := range clients {
		c.Close()
	}
	for !b.hasConnections(t, 2*len(bystanders)) {
		if b.hasEnded() || time.Since(began) > 5*time.Minute {
			t.Fatalf("after %v the broker is down or still lists the connections, want them closed", time.Since(began))
		}
		pause(t, 250*time.Millisecond)
	}
	took := time.Since(began)
	pause(t, time.Second) // Some cleanup continues after the connections are gone.
	var gap time.Duration
	for _, s := range bystanders {
		_, longest, err := s.since()
		gap = max(gap, longest)
		if err != nil || longest > maxVanishGap {
			t.Errorf("the client of the %s queue waited %v (error: %v), want %v at most", s.queue, longest, err, maxVanishGap)
		}
	}
	t.Logf("%d connections ended in %v with %v of the broker's CPU time; others waited %v at most",
		len(clients), took.Round(time.Millisecond), b.cpuTime()-cpu, gap.Round(time.Millisecond))
}

// connect opens the clients' connections. Closing such a connection sends a TCP reset.
func (c vanishCase) connect(t *testing.T, b *broker) []*rawConnection {
	const atOnce = 50
	clients := make([]*rawConnection, *vanishingClients)
	err := inParallel(atOnce, func(first int) error {
		for i := first; i < len(clients); i += atOnce {
			q := c.queue
			if q.Queue == "" {
				q.Queue = fmt.Sprint("own", i)
			}
			qos := &wire.BasicQos{PrefetchCount: c.prefetch} // basic.qos is sent twice: the second reply shows that the broker has handled basic.consume.
			client, err := rawThat(b, 2, true, &q, &wire.QueueBind{Queue: q.Queue, Exchange: "amq.fanout"}, qos, &wire.BasicConsume{Queue: q.Queue}, qos)
			if err != nil {
				return err
			}
			clients[i] = client
			if err := client.Conn.(*net.TCPConn).SetLinger(0); err != nil {
				return err
			}
		}
		return nil
	})
	testsupport.Must(t, err)
	return clients
}

// publish publishes heldEach messages for each client.
func (c vanishCase) publish(t *testing.T, b *broker) error {
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	n := heldEach
	if c.queue.Queue != "" {
		n *= *vanishingClients
	}
	err = channel.Tx()
	for ; n > 0 && err == nil; n-- {
		err = channel.PublishWithContext(t.Context(), "amq.fanout", "", false, false, amqp091.Publishing{})
	}
	return errors.Join(err, channel.TxCommit(), connection.Close())
}

// hasConnections reports whether the broker lists at most n connections. It returns false if the
// broker is stalled and does not answer.
func (b *broker) hasConnections(t *testing.T, n int) bool {
	var overview struct {
		Totals struct{ Connections int } `json:"object_totals"`
	}
	status, text, err := b.api().Send(t.Context(), http.MethodGet, "/api/overview", "")
	return err == nil && status == http.StatusOK && json.Unmarshal([]byte(text), &overview) == nil && overview.Totals.Connections <= n
}

// cpuTime returns the broker's user and system time, or 0 if they are unavailable.
func (b *broker) cpuTime() (used time.Duration) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", b.PID()))
	if fields := strings.Fields(string(text)); len(fields) > 15 {
		for _, field := range fields[13:15] {
			ticks, _ := strconv.Atoi(field)
			used += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return used
}
