package relocation

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

func TestAGroupSkipsTheOpsOfAReplacedCarrier(t *testing.T) {
	c := newIdleCarrier(t)
	c.queue.Epoch = 5
	_, err := c.from.SubmitAndWait(t.Context(), queue.AppendUnseal(raftgroup.TakeOps(), c.queue.ID, 6))
	testsupport.Must(t, err)
	_, err = c.from.SubmitAndWait(t.Context(), queue.AppendDelete(c.takeOps(), c.queue.ID, false))
	testsupport.Must(t, err)
	if _, err := c.from.Here.Count(t.Context(), c.queue.ID); err != nil {
		t.Errorf("BROKEN PROMISE: the carrier of an earlier hold has changed the queue: %v", err)
	}
}

// The former group has counted no ready message, but the carrier has got one since. After the announcement,
// the new group would deliver later messages first.
func TestACarrierAnnouncesNothingWhileItHoldsAMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newIdleCarrier(t)
		c.deliver([]queue.Delivery{{Queue: c.queue.ID, Message: 1}}, c.queue.Former, 0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.advance(ctx); err != nil || c.phase != carryingReady { // The new group has no leader to answer.
			t.Errorf("BROKEN PROMISE: the carrier has turned to the new group (phase %d, error %v), want it to wait", c.phase, err)
		}
	})
}
