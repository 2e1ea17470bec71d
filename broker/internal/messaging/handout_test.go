package messaging

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// lateTopology is a Metadata that learns something new from a refresh.
type lateTopology struct {
	Metadata
	refresh func() error
}

func (m lateTopology) Refresh(context.Context) error { return m.refresh() }

func (u *movingQueue) step(to topology.Home) {
	q := u.state.QueueByID(1)
	u.change(topology.AppendRelocationStep(nil, q.ID, q.Epoch, q.Home(), to))
}

// hold begins a move. The broker hears of its end only when it asks.
func (u *movingQueue) hold(refresh func() error) {
	u.step(topology.Home{Group: 1, Next: 2})
	s := u.ch.conn.service
	s.useMetadata(lateTopology{s.metadata, refresh})
}

func TestWhenAnAckedMessageMayComeAgain(t *testing.T) {
	for name, c := range map[string]struct {
		happen func(*movingQueue)
		want   bool
	}{
		"nothing happens": {func(*movingQueue) {}, false},
		"the queue is held": {func(u *movingQueue) {
			u.hold(func() error { return nil })
		}, false},
		"the queue has moved": {(*movingQueue).move, true},
		"the broker has missed the move": {func(u *movingQueue) {
			u.hold(func() error { u.step(topology.Home{Group: 2, Former: 1}); return nil })
		}, true},
		"the broker can't ask for the move": {func(u *movingQueue) {
			u.hold(func() error { return errors.New("no majority") })
		}, true},
		"the queue has moved back": {func(u *movingQueue) {
			u.move()
			u.step(topology.Home{Group: 2})
			u.step(topology.Home{Group: 2, Next: 1})
			u.step(topology.Home{Group: 1, Former: 2})
		}, true},
		"the process was paused":     {func(u *movingQueue) { u.ch.conn.service.config.Pause.Assume() }, true},
		"the consumer has timed out": {func(u *movingQueue) { u.ch.takeBack(subscription{1, u.groups[1].consumer.ID}) }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			u := newMovingQueue(t)
			u.ch.conn.service.config.Pause = pause.New(time.Now)
			testsupport.Must(t, u.ch.Consume(t.Context(), ConsumerSpec{Queue: "q"}, func(string) {}))
			u.ch.Await()
			d := u.deliver(1)
			c.happen(u)
			testsupport.Must(t, u.ch.Settle(d.Tag, false, Acked))
			if got := u.ch.MayComeAgain(t.Context(), d.Tag, d.Handout); got != c.want {
				t.Errorf("%s: MayComeAgain returns %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestAQueueIsArrivingUntilItsFormerGroupIsEmpty(t *testing.T) {
	u := newMovingQueue(t)
	h := Handout{queue: u.state.QueueByID(1)}
	for _, home := range []topology.Home{{Group: 1, Next: 2}, {Group: 2, Former: 1}, {Group: 2}} {
		u.step(home)
		if got, want := u.ch.conn.IsStillArriving(h), home.Former == 1; got != want {
			t.Errorf("at %+v, IsStillArriving returns %v, want %v", home, got, want)
		}
	}
}
