package backbone

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
)

func TestACutRouteIsDownAtOnceAndHeals(t *testing.T) {
	c := newCluster(t, 3, nil)
	w := c.wire()
	c.startAll()
	b1, b2 := c.live["b1"], c.live["b2"]
	cut := time.Now()
	w.between("b1", "b2", proxy.Broken)
	b1.wantDownWithin(t, "b2", cut, 500*time.Millisecond)
	b2.wantDownWithin(t, "b1", cut, 500*time.Millisecond)
	// b3 still receives from b1 and b2, but relays nothing between them.
	testsupport.Must(t, b1.b.SendLane(Gateway, []string{"b3"}, []byte("still here")))
	c.live["b3"].awaitCount(t, "message", "b1", 1)
	testsupport.ExpectError(t, "Send across the cut", b1.b.Send(Gateway, "b2", nil), ErrDown)

	healed := time.Now()
	w.between("b1", "b2", proxy.Passes)
	b1.awaitUp(t, "b2")
	b2.awaitUp(t, "b1")
	t.Logf("the peer was up again after %v", time.Since(healed))
	c.awaitMesh()
	testsupport.Must(t, b1.b.SendLane(Gateway, []string{"b2"}, []byte("again")))
	b2.awaitCount(t, "message", "b1", 1)
}

func TestABrokerIsDownWhileTheLaneOfAClassIsDead(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, shortSilence)
	var dead atomic.Bool
	c.startAll(func(r *recorder) {
		r.drop = func(i item) bool { return dead.Load() && strings.Contains(i.subject, "."+Replication.String()) }
	})
	b1, b2 := c.live["b1"], c.live["b2"]
	dead.Store(true)
	testsupport.Must(t, b1.b.SendLane(Replication, []string{"b2"}, []byte("lost")))
	b1.await(t, "a dead replication link", func() bool {
		class, is := b1.b.DeadLane("b2")
		return is && class == Replication
	})
	b1.awaitDown(t, "b2")
	b2.awaitDown(t, "b1")
	if err := b1.b.SendLane(Gateway, []string{"b2"}, nil); !errors.Is(err, ErrDown) {
		t.Errorf("while the replication link is dead, SendLane on the gateway link returned %v, want ErrDown", err)
	}
	dead.Store(false)
	c.awaitMesh()
	testsupport.Must(t, b1.b.SendLane(Gateway, []string{"b2"}, []byte("again")))
	b2.awaitCount(t, "message", "b1", 1)
	if _, is := b1.b.DeadLane("b2"); is {
		t.Error("a link is still reported as dead")
	}
}

func TestARouteStaysCutAfterABrokerRestarts(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	w := c.wire()
	c.startAll()
	w.between("b1", "b2", proxy.Broken)
	c.live["b1"].awaitDown(t, "b2")
	c.stop("b2")
	config := c.configs["b2"]
	config.Incarnation++ // A hello from before the cut may still bring the old b2 up for a moment.
	c.configs["b2"] = config
	c.start("b2")
	sawRestart := func(name string) bool { return c.live[name].last("up", "b2").incarnation == config.Incarnation }
	c.live["b3"].await(t, "the restarted b2", func() bool { return sawRestart("b3") })
	c.live["b2"].awaitUp(t, "b3")
	if sawRestart("b1") {
		t.Error("b1 saw the restarted b2 come up across the cut")
	}
}

func TestPeerTimesOutOnABlackholedRoute(t *testing.T) {
	c := newCluster(t, 3, defaultSilence)
	w := c.wire()
	c.startAll()
	b1, b2 := c.live["b1"], c.live["b2"]
	testsupport.Must(t, b1.b.SendLane(Replication, []string{"b2"}, []byte("arrives")))
	b2.awaitCount(t, "message", "b1", 1)
	cut := time.Now()
	w.between("b1", "b2", proxy.Drops)
	testsupport.Must(t, b1.b.SendLane(Replication, []string{"b2", "b3"}, []byte("swallowed")))
	b1.wantDownWithin(t, "b2", cut, 1600*time.Millisecond)
	b2.wantDownWithin(t, "b1", cut, 1600*time.Millisecond)
	b1.awaitCount(t, "broken", "b2", 1)
	c.live["b3"].awaitCount(t, "message", "b1", 1)

	w.between("b1", "b2", proxy.Passes)
	c.awaitMesh()
	testsupport.Must(t, b1.b.SendLane(Replication, []string{"b2"}, []byte("again")))
	b2.awaitCount(t, "message", "b1", 2)
	if n := b2.count("reset", "b1"); n < 1 {
		t.Error("b2 got no LaneReset although messages were lost")
	}
}

func TestStalledRouteUsesBoundedMemory(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(c *Config) {
		defaultSilence(c)
		c.Window, c.Transit = 4<<20, 2<<20
	})
	w := c.wire()
	c.startAll(func(r *recorder) { r.forget = true })
	b1 := c.live["b1"]
	w.between("b1", "b2", proxy.Silent)
	payload := make([]byte, 256<<10)
	sent := 0
	for {
		err := b1.b.SendLane(Replication, []string{"b2"}, payload)
		if errors.Is(err, ErrFull) || errors.Is(err, ErrDown) {
			break
		}
		if err != nil {
			t.Fatalf("SendLane returned %v, want nil, ErrFull or ErrDown", err)
		}
		sent++
	}
	if sent*len(payload) > 4<<20 {
		t.Errorf("the link accepted %d bytes, want at most 4 MiB", sent*len(payload))
	}
	b1.awaitDown(t, "b2")
	b1.awaitCount(t, "broken", "b2", 1)
	w.between("b1", "b2", proxy.Passes)
	c.awaitMesh()
	if s := b1.b.conns[Replication].out.status(1); s.Waiting != 0 {
		t.Errorf("the link's status is %+v, want no bytes waiting on the new link", s)
	}
}

func TestAHeldLaneRefusesUntilItIsReopened(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, func(c *Config) { c.HoldBroken = []Class{Gateway} })
	w := c.wire()
	c.startAll()
	b1 := c.live["b1"]
	testsupport.Must(t, b1.b.SendLane(Gateway, []string{"b2"}, []byte("one")))
	testsupport.Must(t, b1.b.SendLane(Replication, []string{"b2"}, []byte("one")))
	c.live["b2"].awaitCount(t, "message", "b1", 2)
	w.between("b1", "b2", proxy.Broken)
	b1.awaitCount(t, "broken", "b2", 2)
	b1.awaitDown(t, "b2")
	w.between("b1", "b2", proxy.Passes)
	c.awaitSteady("b1", "b2")
	b1.awaitOpen(t, Replication, "b2")
	testsupport.ExpectError(t, "SendLane on a held link", b1.b.SendLane(Gateway, []string{"b2"}, []byte("two")), ErrHeld)
	b1.b.Reopen(Gateway, "b2")
	b1.awaitOpen(t, Gateway, "b2")
	if err := b1.b.SendLane(Gateway, []string{"b2"}, []byte("two")); err != nil {
		t.Error(err)
	}
	c.live["b2"].awaitCount(t, "message", "b1", 3)
}

// TestLostFrameIsDetected removes frames from the stream between the writer and NATS. This simulates
// a server that drops frames.
func TestLostFrameIsDetected(t *testing.T) {
	t.Parallel()
	for _, lastOne := range []bool{false, true} {
		t.Run(fmt.Sprintf("last frame lost=%t", lastOne), func(t *testing.T) {
			c := newCluster(t, 2, nil)
			c.startAll()
			b1, b2 := c.live["b1"], c.live["b2"]
			out := b1.b.conns[Gateway].out
			number := func(k int) {
				testsupport.Must(t, b1.b.SendLane(Gateway, []string{"b2"}, binary.LittleEndian.AppendUint32(nil, uint32(k))))
			}
			number(1)
			b2.awaitCount(t, "message", "b1", 1)
			// Assign a number to a frame, but never publish the frame.
			out.mu.Lock()
			l := &out.mu.links[b1.b.roster().numbers["b2"]]
			l.accepted++
			l.written++
			l.sent += 4
			l.progress = time.Now()
			out.mu.Unlock()
			if !lastOne {
				number(3)
			}
			began := time.Now()
			b1.awaitCount(t, "broken", "b2", 1)
			t.Logf("the loss was detected after %v", time.Since(began))
			b2.awaitCount(t, "reset", "b1", 1)
			b1.awaitOpen(t, Gateway, "b2")
			number(4)
			b2.awaitCount(t, "message", "b1", 2)
			if h := b2.last("message", "b1"); binary.LittleEndian.Uint32(h.payload) != 4 {
				t.Errorf("got %v after the gap, want message 4", h.payload)
			}
		})
	}
}
