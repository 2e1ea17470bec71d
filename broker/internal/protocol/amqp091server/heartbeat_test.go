package amqp091server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Regression test: liveness was measured in frames instead of bytes, so a client on a slow link was
// disconnected while it sent a large frame.
func TestClientThatSendsALargeFrameSlowlyIsAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fakes.PipeClient(t, newTestServer(fakes.WithQueue(t, "q"), silentGroup{}), 2)
		publish := amqp.AppendMethod(nil, 1, &amqp.BasicPublish{RoutingKey: "q"})
		publish = amqp.AppendContent(publish, 1, 131072, []byte{0, 0}, make([]byte, 100))
		for i := range publish {
			<-time.After(time.Second)
			c.Send(t, publish[i:i+1])
		}
		silent := time.Now()
		<-c.Served
		if after := time.Since(silent); after < 4*time.Second || after > 6*time.Second {
			t.Errorf("a silent client was cut off after %v, want 4s to 6s", after)
		}
	})
}
