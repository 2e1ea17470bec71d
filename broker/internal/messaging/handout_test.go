package messaging

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/topology"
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

func TestAQueueIsArrivingUntilItsFormerGroupIsEmpty(t *testing.T) {
	u := newQueueAtLevel(t, topology.MoveLevel-1)
	h := Handout{queue: u.state.QueueByID(1)}
	for _, home := range []topology.Home{{Group: 1, Next: 2}, {Group: 2, Former: 1}, {Group: 2}} {
		u.step(home)
		if got, want := u.ch.conn.IsStillArriving(h), home.Former == 1; got != want {
			t.Errorf("at %+v, IsStillArriving returns %v, want %v", home, got, want)
		}
	}
}
