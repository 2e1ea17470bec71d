// Package streams tests streams over AMQP 0-9-1 on whole brokers.
package streams

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }

// smallSegments gives a stream a new segment after every few messages.
const smallSegments = 2000

// declare declares the stream "s". The arguments are pairs of a name and a value.
func declare(c bt.Client, arguments ...any) {
	c.T.Helper()
	table := amqp091.Table{"x-queue-type": "stream"}
	for i := 0; i < len(arguments); i += 2 {
		table[arguments[i].(string)] = arguments[i+1]
	}
	c.Declare("s", table)
}

// publish gives the stream "s" the messages first…last, each of which has its offset as its body.
func publish(c bt.Client, first, last int) {
	c.T.Helper()
	var messages []amqp091.Publishing
	for i := first; i <= last; i++ {
		messages = append(messages, amqp091.Publishing{Body: fmt.Append(nil, i)})
	}
	c.PublishConfirmed("s", messages...)
}

// reader consumes from the stream "s" on a connection of its own.
type reader struct {
	bt.Client
	deliveries <-chan amqp091.Delivery
}

func read(t *testing.T, b *broker.Broker, prefetch int, arguments amqp091.Table) reader {
	t.Helper()
	c := bt.NewClient(t, b)
	bt.Must(t, c.Qos(prefetch, 0, false))
	deliveries, err := c.Consume("s", "", false, false, false, false, arguments)
	bt.Must(t, err)
	return reader{c, deliveries}
}

func readFrom(t *testing.T, b *broker.Broker, offset any) reader {
	t.Helper()
	return read(t, b, 7, amqp091.Table{"x-stream-offset": offset})
}

// next acks and returns the next delivery, and its offset.
func (r reader) next() (amqp091.Delivery, int) {
	r.T.Helper()
	d := bt.Next(r.T, r.deliveries)
	bt.Must(r.T, d.Ack(false))
	return d, int(d.Headers["x-stream-offset"].(int64))
}

// expect expects the messages that publish has sent.
func (r reader) expect(first, last int) {
	r.T.Helper()
	for i := first; i <= last; i++ {
		if d, offset := r.next(); offset != i || string(d.Body) != fmt.Sprint(i) || d.Redelivered {
			r.T.Fatalf("got %q at offset %d (redelivered: %v), want message %d", d.Body, offset, d.Redelivered, i)
		}
	}
}

// files returns the paths of a broker's stream files with the suffix, in the order of their offsets.
func files(t *testing.T, data, suffix string) []string {
	t.Helper()
	paths := bt.ValueOf[[]string](t)(filepath.Glob(filepath.Join(data, "streams", "*", "*", "*"+suffix)))
	return slices.DeleteFunc(paths, func(path string) bool { return filepath.Ext(path) == ".parity" }) // Replicas save it at different times.
}

// flip changes a byte in the middle of a file. It removes a segment's parity, as far as the broker has saved that.
func flip(t *testing.T, path string) {
	t.Helper()
	bt.Must(t, os.RemoveAll(strings.TrimSuffix(path, ".segment")+".parity"))
	content := bt.ValueOf[[]byte](t)(os.ReadFile(path))
	content[len(content)/2] ^= 5
	bt.Must(t, os.WriteFile(path, content, 0o600))
}
