package messaging

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

func TestWhenAnAckedMessageMayComeAgain(t *testing.T) {
	for name, c := range map[string]struct {
		happen func(*movingQueue)
		want   bool
	}{
		"nothing happens": {func(*movingQueue) {}, false},
		// The ack follows its queue, so the new group has it too.
		"the queue has moved":        {(*movingQueue).move, false},
		"the process was paused":     {func(u *movingQueue) { u.ch.conn.service.config.Pause.Assume() }, true},
		"the consumer has timed out": {func(u *movingQueue) { u.ch.takeBack(subscription{1, u.groups[1].consumer.ID}, queue.TimedOut) }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			u := newMovingQueue(t)
			u.ch.conn.service.config.Pause = pause.New(time.Now)
			testsupport.Must(t, u.ch.Consume(t.Context(), ConsumerSpec{Queue: "q"}, func(string) {}))
			u.ch.Await()
			d := u.deliver(1)
			c.happen(u)
			testsupport.Must(t, u.ch.Settle(d.Tag, false, Acked))
			if got := u.ch.MayComeAgain(d.Tag, d.Handout); got != c.want {
				t.Errorf("%s: MayComeAgain returns %v, want %v", name, got, c.want)
			}
		})
	}
}
