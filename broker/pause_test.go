package broker

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/pause"
)

// After a broker was paused, buffered deliveries are written only once the leader confirms that
// they still belong to the client.
func TestAWriterHoldsStaleDeliveriesAfterAPause(t *testing.T) {
	b := memoryBroker(t, 1)
	var clock atomic.Int64
	d := pause.New(func() time.Time { return time.Unix(0, clock.Load()) })
	f, address := serveFront(t, b, func(c *amqpserver.Config) { c.Pause = d })
	for _, w := range b.gateways.All() {
		w.Configure(func(c *gateway.Config) { c.Pause, c.OnOwnership = d, f.RecheckStale })
	}
	c := openChannelRaw(t, address)
	c.declare("q", durableQueue)
	call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: "q"})
	for i := range 20 {
		clock.Add(int64(pause.Threshold) + 1)
		c.publish("", "q", fmt.Sprint(i))
		// Other replies are not held back.
		call[*amqp.QueueDeclareOk](c, &amqp.QueueDeclare{Queue: "q", Passive: true})
		for _, w := range b.gateways.All() {
			w.Tick()
		}
		if d, body := c.delivery(); d.Redelivered || body != fmt.Sprint(i) {
			t.Fatalf("got %q, redelivered %t, want %d", body, d.Redelivered, i)
		}
	}
}
