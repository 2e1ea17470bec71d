package amqp091

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/group/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/group/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Regression test: a large message that was published without confirms was dropped at the publish
// timeout, while the small messages before and after it kept waiting for a leader.
func TestOnlyPublishesWithConfirmsTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &slowGroup{submitted: make(chan *gateway.Submission, 1)}
		s := newTestServer(withQueue(t, "q"), g)
		c := pipeClient(t, s, 0)
		for _, confirms := range []bool{false, true} {
			if confirms {
				c.write(t, amqp.AppendMethod(nil, 1, &amqp.ConfirmSelect{}))
			}
			for _, size := range []uint64{10, 2 * MinFrameMax, ownSubmissionBytes} {
				c.write(t, amqp.AppendBody(publishOn(1, size, nil), 1, MinFrameMax, make([]byte, size)))
				got := <-g.submitted
				if got.NoTimeout == confirms {
					t.Errorf("%d bytes, confirms %t: NoTimeout is %t, want %t", size, confirms, got.NoTimeout, !confirms)
				}
				got.Done(raftgroup.Outcome{})
			}
		}
		expectNothingHeld(t, s, c)
	})
}

func TestADelayedPublishSharesItsSubmissionWithFewOtherBytes(t *testing.T) {
	g := &recordingGroup{}
	c := &connection{server: newTestServer(nil, g)}
	c.outbox.init()
	b := c.groupBuffer(1)
	r := &route{targets: []target{{buffer: b, queues: []entry.QueueID{1}}}}
	for i := range 63 {
		o, body := queueargs.PublishOptions{}, make([]byte, 1000)
		if i%21 == 20 {
			o.Delay.For, body = time.Hour, nil
		}
		b.prepare(false, 0, o.Delay.For > 0, len(body)+publishOverhead)
		b.enqueue(&o, r, &r.targets[0], []byte{0, 0}, body)
	}
	c.flush()
	for i, s := range g.taken {
		if delayed := i%2 == 1; s.Delays != delayed || delayed && len(s.Ops) > 4<<10 || len(g.taken) != 6 {
			t.Errorf("submission %d of %d has %d bytes (delays: %v), want 6, and every second one small and delayed", i, len(g.taken), len(s.Ops), s.Delays)
		}
	}
}
