package storagetest

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// A client publishes to a classic queue without confirms, and receives its messages before their fsync.
// It never acks them, so every message that survives the power failure comes again.
func TestAPowerFailureBetweenAWriteAndItsFsyncBreaksNoPromise(t *testing.T) {
	if *rounds == 0 {
		t.Skip("skipped: make suite NAME=storage runs it")
	}
	d := newDevice(t)
	b := start(t, d)
	for round := range *rounds {
		name := fmt.Sprint("unconfirmed", round)
		running, seen := make(chan struct{}), make(chan int, 1)
		channel, deliveries := subscribe(t, b, name)
		go func() { seen <- publishAndReceive(channel, name, deliveries, running) }()
		b.Check(b.Publish(0, 50, 500))
		<-running
		image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
		b.Check(b.Suspend(true))
		b.Check(d.copyTo(image))
		b.Kill()
		mountImage(t, image, dir)
		b.Start(data(dir))
		b.Judge()

		channel, deliveries = subscribe(t, b, name)
		b.Check(channel.Publish("", name, false, false, amqp091.Publishing{Body: []byte("end")}))
		received, survived := <-seen, 0
		for m := next(t, deliveries); string(m.Body) != "end"; m = next(t, deliveries) {
			if string(m.Body) != fmt.Sprint(survived) || (survived < received && !m.Redelivered) {
				t.Fatalf(systemtest.BrokenPromise+"got message %s with redelivered %v, want %d with the flag", m.Body, m.Redelivered, survived)
			}
			survived++
		}
		t.Logf("round %d: %d messages were received, and %d survived", round, received, survived)
		b.Kill()
		b.Start(data(d.dir))
	}
}

// subscribe declares a classic queue and consumes it.
func subscribe(t *testing.T, b *testcluster.Solo, name string) (*amqp091.Channel, <-chan amqp091.Delivery) {
	t.Helper()
	connection, err := amqp091.Dial(b.URL())
	b.Check(err)
	t.Cleanup(func() { _ = connection.Close() })
	channel, err := connection.Channel()
	b.Check(err)
	_, err = channel.QueueDeclare(name, true, false, false, false, nil)
	b.Check(err)
	deliveries, err := channel.Consume(name, "", false, false, false, false, nil)
	b.Check(err)
	return channel, deliveries
}

// publishAndReceive sends numbers through a queue, one after the other, until the connection breaks. It
// returns how many arrived. It closes the channel running after some hundred.
func publishAndReceive(channel *amqp091.Channel, name string, deliveries <-chan amqp091.Delivery, running chan struct{}) (n int) {
	enough := 500 + rand.IntN(500)
	for channel.Publish("", name, false, false, amqp091.Publishing{Body: fmt.Append(nil, n)}) == nil {
		if _, ok := <-deliveries; !ok {
			break
		}
		if n++; n == enough {
			close(running)
		}
	}
	if n < enough {
		close(running) // The test notices that the broker has failed.
	}
	return n
}

func next(t *testing.T, deliveries <-chan amqp091.Delivery) (d amqp091.Delivery) {
	t.Helper()
	select {
	case d = <-deliveries:
	case <-time.After(wait.Patience):
		t.Fatal("timed out waiting for a delivery")
	}
	return d
}
