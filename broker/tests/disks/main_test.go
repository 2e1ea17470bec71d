// Package disks tests whole brokers on disks that fill up, forget writes, or go away.
package disks

import (
	"context"
	"os"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }

const (
	mib = 1 << 20
	// freeLimit is the default of --disk-free-limit.
	freeLimit = 512 * mib
)

var asStream = amqp091.Table{"x-queue-type": "stream"}

// start starts a broker with the default settings, whose stop may fail. A nil file system is the real one.
func start(t *testing.T, data string, system files.System) *broker.Broker {
	t.Helper()
	config := broker.Config{Name: "b1", Data: data, AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Machine: broker.Machine{Files: system}}
	var b *broker.Broker
	testsupport.SetUp(t, bt.Timeout, func(ctx context.Context) (err error) {
		b, err = broker.Start(ctx, config)
		return err
	})
	t.Cleanup(func() { _ = stop(b) }) // A test that cares has stopped the broker.
	return b
}

func stop(b *broker.Broker) error {
	ctx, cancel := context.WithTimeout(context.Background(), bt.Timeout)
	defer cancel()
	return b.Stop(ctx)
}

// expectStream expects the numbers below n in a stream.
func expectStream(t *testing.T, b *broker.Broker, name string, n int) {
	t.Helper()
	c := bt.NewClient(t, b)
	bt.Must(t, c.Qos(n, 0, false))
	deliveries, err := c.Consume(name, "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
	bt.Must(t, err)
	for _, want := range bt.Numbers(n) {
		if got := string(bt.Next(t, deliveries).Body); got != want {
			t.Fatalf("BROKEN PROMISE: the stream %s has %q, want %s", name, got, want)
		}
	}
}

// fillQueue declares a queue, and gives it the given number of messages of 1 MiB.
func fillQueue(c bt.Client, name string, messages int) {
	c.T.Helper()
	c.Declare(name, nil)
	c.PublishConfirmed(name, slices.Repeat([]amqp091.Publishing{{Body: make([]byte, mib)}}, messages)...)
}
