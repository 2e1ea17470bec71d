// Package damage tests that a damaged disk costs only the messages that it has hit.
package damage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }

// A test publishes 1,000 messages in transactions of 50. Each transaction becomes one entry of the log.
const total, batch = 1000, 50

func body(i int) []byte { return fmt.Appendf(nil, "<message %04d>%s", i, strings.Repeat("x", 300)) }

// fill declares the queue "q", and publishes the messages.
func fill(t *testing.T, b *broker.Broker, arguments amqp091.Table) {
	t.Helper()
	bt.NewClient(t, b).Declare("q", arguments)
	publish(t, b, 0, total)
}

func publish(t *testing.T, b *broker.Broker, first, end int) {
	t.Helper()
	c := bt.NewClient(t, b)
	bt.Must(t, c.Tx())
	for i := first; i < end; i++ {
		c.Send("", "q", amqp091.Publishing{Body: body(i), DeliveryMode: amqp091.Persistent})
		if (i+1)%batch == 0 {
			bt.Must(t, c.TxCommit())
		}
	}
}

// A harm changes at most maxHarm bytes, which begin with a message's body.
type harm func(fromBody []byte)

const maxHarm = 48 << 10

func flipBit(b []byte)    { b[20] ^= 4 }
func zeroSector(b []byte) { clear(b[:512]) }

// zeroMessages returns a harm that ends with the body of the given message.
func zeroMessages(last int) harm {
	return func(b []byte) { clear(b[:bytes.Index(b, body(last))+len(body(last))]) }
}

// disguised returns garbage that looks like one flipped bit to a CRC, which is blind to multiples of its polynomial.
func disguised(polynomial uint64) harm {
	return func(b []byte) {
		for at := 32; at < 232; at += 8 {
			binary.LittleEndian.PutUint64(b[at:], binary.LittleEndian.Uint64(b[at:])^(polynomial<<1|1))
		}
		flipBit(b)
	}
}

const inLog, inStream = "log/wal/0*", "streams/*/*/*.segment"

// spoil is like spoilWithParity, for a file whose parity is lost, or that release 0.7.0 has written.
func spoil(t *testing.T, data, pattern string, message int, h harm) {
	t.Helper()
	dropParity(t, data)
	spoilWithParity(t, data, pattern, message, h)
}

func dropParity(t *testing.T, data string) {
	for _, pattern := range []string{"log/index/parity-*", "streams/*/*/*.parity"} {
		for _, path := range bt.ValueOf[[]string](t)(filepath.Glob(filepath.Join(data, pattern))) {
			bt.Must(t, os.Remove(path))
		}
	}
}

// spoilWithParity harms a message in one of a broker's files. It writes in place, so the broker may be running.
func spoilWithParity(t *testing.T, data, pattern string, message int, h harm) {
	t.Helper()
	for _, path := range bt.ValueOf[[]string](t)(filepath.Glob(filepath.Join(data, pattern))) {
		content := bt.ValueOf[[]byte](t)(os.ReadFile(path))
		at := bytes.Index(content, body(message))
		if at < 0 {
			continue
		}
		h(content[at:])
		f := bt.ValueOf[*os.File](t)(os.OpenFile(path, os.O_WRONLY, 0))
		defer f.Close()
		bt.ValueOf[int](t)(f.WriteAt(content[at:min(at+maxHarm, len(content))], int64(at)))
		return
	}
	t.Fatalf("no file %s has the message %d", pattern, message)
}

// allBut returns the numbers of all messages, except for the batches of the given ones.
func allBut(damaged ...int) (numbers []int) {
	for i := range total {
		if !slices.ContainsFunc(damaged, func(d int) bool { return d/batch == i/batch }) {
			numbers = append(numbers, i)
		}
	}
	return numbers
}

// expect consumes and acks the given messages, with a prefetch that is smaller than a batch.
func expect(t *testing.T, b *broker.Broker, queue string, arguments amqp091.Table, numbers []int) {
	t.Helper()
	c := bt.NewClient(t, b)
	bt.Must(t, c.Qos(10, 0, false))
	deliveries, err := c.Consume(queue, "", false, false, false, false, arguments)
	bt.Must(t, err)
	for _, i := range numbers {
		d := bt.Next(t, deliveries)
		if !bytes.Equal(d.Body, body(i)) {
			t.Fatalf(bt.BrokenPromise+"got %.20q, want message %d", d.Body, i)
		}
		bt.Must(t, d.Ack(false))
	}
	bt.Must(t, c.Close())
}

func expectQueue(t *testing.T, b *broker.Broker, numbers []int) {
	t.Helper()
	expect(t, b, "q", nil, numbers)
	bt.AwaitEmpty(t, b, "q")
}

func metricsOf(t *testing.T, b *broker.Broker) string {
	_, text := bt.Fetch(t, bt.Guest, "GET", "http://"+b.HTTPAddr().String()+"/metrics", "")
	return text
}

func awaitSetAside(t *testing.T, b *broker.Broker, n int) {
	t.Helper()
	want := fmt.Sprintln("\nmirrormq_messages_removed_total{reason=\"damaged\"}", n)
	wait.For(t, want, func() bool { return strings.Contains(metricsOf(t, b), want) })
}

// stoppedWith returns the directory of a single broker that was stopped after fill.
func stoppedWith(t *testing.T, arguments amqp091.Table) string {
	data := t.TempDir()
	b := bt.StartIn(t, data)
	fill(t, b, arguments)
	bt.StopBroker(t, b)
	return data
}

// dropCheckpoints makes a stopped broker replay the whole log of its queues. The topology is group 0.
func dropCheckpoints(t *testing.T, data string) {
	for _, path := range bt.ValueOf[[]string](t)(filepath.Glob(filepath.Join(data, "log", "checkpoints", "000000000[1-9]-*"))) {
		bt.Must(t, os.Remove(path))
	}
}
