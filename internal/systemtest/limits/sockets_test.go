package limits

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// TestSilentSockets opens so many sockets that they could exhaust the broker's file limit, and sends
// nothing on them. The broker's log must still be able to open files, and other clients must be able
// to connect.
func TestSilentSockets(t *testing.T) {
	systemtest.Suite(t)
	b := startCluster(t, systemtest.Binary(t), 1, 1<<30, 120)[0]
	connection, channel, err := b.channel()
	testsupport.Must(t, err)
	defer connection.Close()
	_, err = channel.QueueDeclare("q", true, false, false, false, nil)
	testsupport.Must(t, err)
	testsupport.Must(t, channel.Confirm(false))
	open := func(n int, address string) {
		for range n {
			c, err := another(4).DialContext(t.Context(), "tcp", address)
			testsupport.Must(t, err)
			t.Cleanup(func() { c.Close() })
		}
	}
	open(150, b.amqp)
	open(50, b.http)
	for range 60 { // Enough to fill several log segments.
		confirm, err := channel.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", false, false, amqp091.Publishing{Body: make([]byte, 1<<20)})
		testsupport.Must(t, err)
		if ok, err := confirm.WaitContext(t.Context()); !ok || err != nil {
			t.Fatalf("a publish was not confirmed: %v", err)
		}
	}
	if err := b.api().Get(t.Context(), "/healthz", nil); err != nil {
		t.Error(err)
	}
	pause(t, time.Second) // The broker waits this long for a silent socket to send something.
	late, err := b.dial()
	if err != nil {
		t.Fatalf("another client can't log in: %v", err)
	}
	late.Close()
}
