package amqpserver

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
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
