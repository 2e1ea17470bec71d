package backbone

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// A NATS server alone never redials within a second. A busy machine may be slower, so the test repeats.
// Each try has new brokers, because a redial that an earlier reset has scheduled could come at any time.
func TestAResetRouteIsRedialedAtOnce(t *testing.T) {
	wait.For(t, "a reset route to be back within a second", func() bool {
		c := newCluster(t, 2, nil)
		defer c.stopAll()
		wires := c.wire()
		wires[[2]string{"b2", "b1"}].Break() // Without duplicate connections, the start schedules no redial.
		c.start("b2")
		b1 := c.start("b1")
		c.awaitMesh()
		ups, reset := b1.count("up", "b2"), time.Now()
		wires[[2]string{"b1", "b2"}].Cut()
		b1.awaitCount(t, "up", "b2", ups+1)
		return time.Since(reset) < time.Second
	})
}

func TestOneBrokerOfEachPairRedials(t *testing.T) {
	for _, c := range []struct{ first, other uint8 }{{0, 1}, {1, 2}, {3, 0}, {4, 3}} {
		first, other := &Backbone{self: c.first, subjects: &subjects{founders: 3}}, &Backbone{self: c.other, subjects: &subjects{founders: 3}}
		if !first.redialsFirst(c.other) || other.redialsFirst(c.first) {
			t.Errorf("with three founders, want broker %d to redial broker %d, and not the reverse", c.first, c.other)
		}
	}
}

func TestOnlyAnAnnouncedStopCountsAsLeaving(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.startAll()
	b1 := c.live["b1"]
	testsupport.Must(t, c.live["b2"].b.Leave(t.Context()))
	wait.For(t, "b2 to have left", func() bool { return b1.b.HasLeft("b2") })
	c.stop("b2")
	c.start("b2")
	c.awaitMesh()
	downs := b1.count("down", "b2")
	testsupport.Must(t, c.live["b2"].b.Close())
	b1.awaitCount(t, "down", "b2", downs+1)
	if b1.b.HasLeft("b2") {
		t.Error("b2 counts as having left, although it only closed its port")
	}
}

func TestALostRouteCausesFramesOnlyToItsBroker(t *testing.T) {
	peers := map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "c": "127.0.0.1:1"}
	b := newBackbone(Config{Name: "a", Peers: peers, Handler: newRecorder()}.withDefaults())
	for _, c := range b.conns {
		c.out.mu.links[1].state, c.out.mu.links[2].state = laneOpen, laneOpen
	}
	logger := newServerLogger(loggerOf(t), b.routeLost)
	logger.Noticef("Router connection closed: Authentication Timeout")
	logger.Noticef("Router connection closed: Client Closed - Remote: c")
	for len(b.members.events) > 0 {
		b.members.handle(<-b.members.events, time.Now())
	}
	frames := 0
	for _, c := range b.conns {
		items, _ := c.w.take(nil)
		frames += len(items)
		for _, i := range items {
			if want := b.subject(c.class, 1<<2); i.subject != want {
				t.Errorf("a frame goes to %s, want %s", i.subject, want)
			}
		}
	}
	if frames != 2+classes {
		t.Errorf("%d frames, want a hello with its padding, and a probe for each class", frames)
	}
}
