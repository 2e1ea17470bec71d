// Package stomp tests STOMP and Web STOMP on whole brokers. Package internal/systemtest/beside has the
// answers to malformed frames, which it compares with RabbitMQ's.
package stomp

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }

// served is a broker with both listeners.
type served struct {
	*broker.Broker
	t *testing.T
}

func listen(c *broker.Config) { c.STOMP, c.WebSTOMP, c.Groups = "127.0.0.1:0", "127.0.0.1:0", 1 }

// start starts a broker for a parallel test.
func start(t *testing.T, change ...func(*broker.Config)) served {
	t.Helper()
	t.Parallel()
	return startAnother(t, change...)
}

func startAnother(t *testing.T, change ...func(*broker.Config)) served {
	t.Helper()
	b, _ := bt.StartBroker(t, append(change, listen)...)
	return served{b, t}
}

// settings takes words of the form key=value.
func settings(words string) func(*broker.Config) {
	return func(c *broker.Config) {
		c.Protocols = map[string]string{}
		for word := range strings.FieldsSeq(words) {
			key, value, _ := strings.Cut(word, "=")
			c.Protocols[key] = value
		}
	}
}

func (b served) dial() *stomptest.Client { return stomptest.Dial(b.t, b.Addr("stomp").String()) }

func (b served) dialWeb(header http.Header) *stomptest.Client {
	b.t.Helper()
	c := stomptest.Dial(b.t, b.Addr("web-stomp").String())
	_, err := c.Upgrade("/ws", header, "v12.stomp")
	bt.Must(b.t, err)
	return c
}

func (b served) login(headers ...string) *stomptest.Client {
	b.t.Helper()
	return b.dial().Login(headers...)
}

// both returns a client of each listener.
func (b served) both(headers ...string) []*stomptest.Client {
	b.t.Helper()
	return []*stomptest.Client{b.login(headers...), b.dialWeb(nil).Login(headers...)}
}

func (b served) amqp() bt.Client { return bt.NewClient(b.t, b.Broker) }

func (b served) put(path, body string) {
	b.t.Helper()
	bt.Request(b.t, b.Broker, bt.Guest, "PUT", path, body, 200, 201, 204)
}

func (b served) connections() []apitypes.Connection {
	return bt.Get[[]apitypes.Connection](b.t, b.Broker, "connections")
}

func (b served) awaitQueues(n int) {
	b.t.Helper()
	wait.For(b.t, "the number of queues", func() bool { return len(bt.Get[[]apitypes.Queue](b.t, b.Broker, "queues")) == n })
}

// awaitMessages waits until a queue has the given numbers of ready and of unacked messages.
func (b served) awaitMessages(queue string, ready, unacked int) {
	b.t.Helper()
	wait.For(b.t, "the queue "+queue, func() bool { return bt.HasQueue(b.t, b.Broker, queue) })
	wait.For(b.t, "the numbers of messages in "+queue, func() bool {
		q := bt.Get[struct {
			Ready   int `json:"messages_ready"`
			Unacked int `json:"messages_unacknowledged"`
		}](b.t, b.Broker, "queues/%2f/"+queue)
		return q.Ready == ready && q.Unacked == unacked
	})
}

// fill stores a message in the queue q for each word.
func fill(c *stomptest.Client, words string) {
	c.T.Helper()
	for word := range strings.FieldsSeq(words) {
		c.Do("SEND destination:/queue/q", word)
	}
}

// expectFatal expects an ERROR with the text, and then the end of the connection.
func expectFatal(c *stomptest.Client, text string) {
	c.T.Helper()
	c.ExpectError(text)
	c.ExpectEnd()
}
