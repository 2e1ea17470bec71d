package backbone

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestThreeBrokersHearOneAnother(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.startAll()
	for _, r := range c.live {
		r.mu.Lock()
		for peer, incarnation := range r.up {
			if incarnation != uint64(peer[1]) {
				t.Errorf("%s has incarnation %d, want %d", peer, incarnation, peer[1])
			}
		}
		r.mu.Unlock()
	}
	b1, b2, b3 := c.live["b1"], c.live["b2"], c.live["b3"]
	testsupport.Must(t, b1.b.Send(Beats, "b2", []byte("beat")))
	b2.awaitCount(t, "datagram", "b1", 1)
	testsupport.Must(t, b1.b.Broadcast(Beats, []byte("beat")))
	b2.awaitCount(t, "datagram", "b1", 2)
	b3.awaitCount(t, "datagram", "b1", 1)
	if got := b3.last("datagram", "b1"); string(got.payload) != "beat" || got.class != Beats {
		t.Errorf("the last datagram is %+v, want the beat in class Beats", got)
	}
	testsupport.ExpectError(t, "Send to self", b1.b.Send(Beats, "b1", nil), errUnknownPeer)
}

func TestLaneKeepsOrderAcrossUnicastAndMulticast(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.startAll()
	b1 := c.live["b1"]
	const n = 300
	for k := range n {
		to := [][]string{{"b2", "b3"}, {"b2"}, {"b3", "b2"}}[k%3]
		testsupport.Must(t, b1.b.SendLane(Replication, to, []byte("message "), fmt.Append(nil, k)))
	}
	c.live["b2"].awaitCount(t, "message", "b1", n)
	c.live["b3"].awaitCount(t, "message", "b1", n*2/3)
	for name, want := range map[string]func(k int) bool{
		"b2": func(int) bool { return true },
		"b3": func(k int) bool { return k%3 != 1 },
	} {
		r, k := c.live[name], -1
		r.mu.Lock()
		events := slices.Clone(r.events)
		r.mu.Unlock()
		for _, h := range events {
			if h.what != "message" {
				continue
			}
			for k++; !want(k); k++ {
			}
			if got := string(h.payload); got != fmt.Sprintf("message %d", k) {
				t.Fatalf("%s: got %q, want message %d", name, got, k)
			}
		}
	}
	if frames := b1.frames.Load(); frames != n {
		t.Errorf("b1 sent %d frames for %d messages, want one per message for any number of recipients", frames, n)
	}
}

func TestMessagesOfAllSizesPassUnchanged(t *testing.T) {
	c := newCluster(t, 3, func(c *Config) { c.MaxPayload = 1 << 20 })
	c.startAll()
	b1 := c.live["b1"]
	header, broken := dataHeaderSize(2), map[string]int{}
	source := rand.NewChaCha8([32]byte{1})
	for _, size := range []int{
		0, 1, 1000, 1<<20 - header - 1, 1<<20 - header, 1<<20 - header + 1,
		1 << 20, 2 * (1<<20 - header), 5 << 20, 64<<20 + 17, 3,
	} {
		payload := make([]byte, size)
		source.Read(payload)
		b1.sendAll(t, Replication, []string{"b2", "b3"}, payload[:size/3], payload[size/3:])
		for _, name := range []string{"b2", "b3"} {
			r := c.live[name]
			r.await(t, fmt.Sprintf("the message of %d bytes", size), func() bool {
				if n := b1.count("broken", name); n > broken[name] { // On a busy machine, the acks can take too long.
					broken[name] = n
					b1.sendAll(t, Replication, []string{name}, payload)
				}
				h := r.last("message", "b1")
				return h.what != "" && len(h.payload) == size
			})
			if !bytes.Equal(r.last("message", "b1").payload, payload) {
				t.Fatalf("%s got the message of %d bytes with other content", name, size)
			}
			r.mu.Lock()
			r.events = r.events[:0]
			r.mu.Unlock()
		}
	}
	testsupport.ExpectError(t, "sending 257 MiB", b1.b.SendLane(Replication, []string{"b2"}, make([]byte, 257<<20)), errTooLarge)
	if n := b1.count("broken", "b2") + b1.count("broken", "b3"); *suite && n != 0 {
		t.Errorf("%d links broke, want 0", n)
	}
}

func TestLaneFillsUpIfTheReceiverDoesNotConsume(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(c *Config) { c.Window = 1 << 20 })
	c.startAll(func(r *recorder) { r.take = false })
	b1, b2 := c.live["b1"], c.live["b2"]
	payload := make([]byte, 64<<10)
	sent := 0
	for {
		err := b1.b.SendLane(Gateway, []string{"b2"}, payload)
		if err == nil {
			sent++
			continue
		}
		var refused *SendError
		if !errors.As(err, &refused) || !errors.Is(err, ErrFull) || refused.Refusals[0].To != "b2" {
			t.Fatalf("SendLane returned %v, want a *SendError with ErrFull for b2", err)
		}
		break
	}
	if want := (1 << 20) / (64<<10 + messageCost); sent != want {
		t.Errorf("the link accepted %d messages, want %d", sent, want)
	}
	// Lanes to other peers and of other classes are not affected.
	if err := b1.b.SendLane(Gateway, []string{"b2", "b3"}, payload); !errors.Is(err, ErrFull) || len(err.(*SendError).Refusals) != 1 {
		t.Errorf("sending to a full link and a free one returned %v, want one ErrFull", err)
	}
	if err := b1.b.SendLane(Replication, []string{"b2"}, payload); err != nil {
		t.Error(err)
	}
	b2.awaitCount(t, "message", "b1", sent+1)
	c.live["b3"].awaitCount(t, "message", "b1", 1)
	told := b1.count("writable", "b2")
	b2.b.Consumed(Gateway, "b1", sent*len(payload))
	b1.awaitCount(t, "writable", "b2", told+1)
	if err := b1.b.SendLane(Gateway, []string{"b2"}, payload); err != nil {
		t.Error(err)
	}
}

func TestKilledPeerIsDownAtOnceAndUpAfterRestart(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.startAll()
	b1 := c.live["b1"]
	testsupport.Must(t, b1.b.SendLane(Replication, []string{"b2", "b3"}, []byte("before")))
	c.live["b2"].awaitCount(t, "message", "b1", 1)

	killed := time.Now()
	c.stop("b3")
	b1.wantDownWithin(t, "b3", killed, 500*time.Millisecond)
	b1.awaitCount(t, "broken", "b3", 1)
	if err := b1.b.SendLane(Replication, []string{"b2", "b3"}, []byte("without b3")); !errors.Is(err, ErrDown) {
		t.Errorf("sending to a peer that is down returned %v, want ErrDown", err)
	}
	c.live["b2"].awaitCount(t, "message", "b1", 2)

	b3 := c.start("b3")
	c.awaitMesh()
	testsupport.Must(t, b1.b.SendLane(Replication, []string{"b3"}, []byte("after")))
	b3.awaitCount(t, "message", "b1", 1)
	// On a busy machine, the two may lose each other again while their routes are built.
	lostAgain := b3.count("down", "b1") > 0 || b1.count("down", "b3") > 1
	if n := b3.count("reset", "b1"); n != 0 && !lostAgain {
		t.Errorf("a fresh broker got %d resets, want 0", n)
	}
	if n := c.live["b2"].count("reset", "b1"); n != 0 {
		t.Errorf("b2 got %d resets, want 0", n)
	}
	// In the other direction, b1 had lanes from b3's earlier process, so b1 must see resets.
	testsupport.Must(t, b3.b.SendLane(Replication, []string{"b1"}, []byte("hello")))
	b1.awaitCount(t, "message", "b3", 1)
	if n := b1.count("reset", "b3"); n < classes || (n > classes && !lostAgain) {
		t.Errorf("b1 got %d resets, want one per class", n)
	}
}

func TestLeaveWaitsForAllPeers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.startAll()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	began := time.Now()
	testsupport.Must(t, c.live["b3"].b.Leave(ctx))
	t.Logf("Leave took %v", time.Since(began))
	for _, name := range []string{"b1", "b2"} {
		r := c.live[name]
		r.mu.Lock()
		if _, up := r.up["b3"]; up {
			t.Errorf("%s still counts b3 as up after Leave returned, want it down", name)
		}
		r.mu.Unlock()
	}
	testsupport.ExpectError(t, "SendLane after Leave", c.live["b3"].b.SendLane(Gateway, []string{"b1"}, nil), ErrClosed)
	c.stop("b3")
	c.start("b3")
	c.awaitMesh()
}

func TestCloseTwiceAndLeaveAfterClose(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, nil)
	r := c.start("b1")
	r.b.Close()
	r.b.Close()
	testsupport.ExpectError(t, "Leave after Close", r.b.Leave(t.Context()), ErrClosed)
	testsupport.ExpectError(t, "Send to self", r.b.Send(Beats, "b1", nil), errUnknownPeer)
}
