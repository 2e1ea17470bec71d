package differential

import (
	"context"
	"sync"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// playAlarm takes further steps during a memory alarm. The script's connection has published before, and
// only consumes meanwhile. A second connection publishes, and is blocked.
func (s *script) playAlarm() {
	blocked := s.connect(s.t)
	unrouted := message{BasicPublish: amqp.BasicPublish{RoutingKey: "nowhere"}, body: []byte("blocked")}
	endAlarm := sync.OnceFunc(func() { s.setWatermark("0.6", 200) })
	defer endAlarm()
	s.setWatermark("0", 503)
	blocked.send(unrouted)
	blocked.each(func(c *client) { c.record(0) })

	s.inAlarm = true
	s.take(*steps / 4)
	s.inAlarm = false

	endAlarm()
	blocked.each(func(c *client) {
		for len(c.seen) < 3 { // The notice and the confirm come in either order.
			c.seen = append(c.seen, c.read())
		}
	})
	blocked.agree(nil, stillWaits)
	s.take(*steps / 4)
}

// setWatermark waits until the check for alarms answers with a status.
func (s *script) setWatermark(share string, status int) {
	s.t.Log("the memory watermark is", share)
	ctx := context.Background()
	for _, b := range s.servers {
		if out, err := b.rabbitmqctl(ctx, "set_vm_memory_high_watermark", share).CombinedOutput(); err != nil {
			s.t.Fatalf("%s: %v: %s", b.Program.Name(), err, out)
		}
		s.until(func() error { return b.expectStatus(ctx, "health/checks/alarms", status) })
	}
}
