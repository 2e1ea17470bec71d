package amqp091

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// confirmsClient applies basic.ack and basic.nack to its outstanding tags, as the
// specification says a client must.
type confirmsClient struct {
	t           *testing.T
	outstanding map[uint64]bool
	acked       map[uint64]bool
	nacked      map[uint64]bool
	frames      int
}

func (w *confirmsClient) apply(b []byte) {
	w.t.Helper()
	for len(b) > 0 {
		n := 7 + 4 + 9 + 1 // A frame of basic.ack or basic.nack.
		id, arguments, err := amqp.CutMethod(b[7 : n-1])
		testsupport.Must(w.t, err)
		b = b[n:]
		w.frames++
		switch id {
		case amqp.IDBasicAck:
			var v amqp.BasicAck
			testsupport.Must(w.t, v.Parse(arguments))
			w.settle(v.DeliveryTag, v.Multiple, w.acked)
		case amqp.IDBasicNack:
			var v amqp.BasicNack
			testsupport.Must(w.t, v.Parse(arguments))
			w.settle(v.DeliveryTag, v.Multiple, w.nacked)
		default:
			w.t.Fatalf("got method %v, want basic.ack or basic.nack", id)
		}
	}
}

func (w *confirmsClient) settle(tag uint64, multiple bool, into map[uint64]bool) {
	w.t.Helper()
	if !w.outstanding[tag] {
		w.t.Fatalf("tag %d is confirmed twice, or was never published", tag)
	}
	for each := range w.outstanding {
		if each == tag || multiple && each < tag {
			delete(w.outstanding, each)
			into[each] = true
		}
	}
}

func TestEachTagGetsOneCorrectConfirm(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		c := &confirms{channel: 1}
		w := &confirmsClient{t: t, outstanding: map[uint64]bool{}, acked: map[uint64]bool{}, nacked: map[uint64]bool{}}
		refused := map[uint64]bool{}
		// Each group confirms its publishes in order, but there is no order between groups.
		groups := make([][]tagRange, 1+random.IntN(4))
		for tag := uint64(1); tag <= 500; {
			last := tag + uint64(random.IntN(20))
			g := random.IntN(len(groups))
			r := tagRange{tag, last, random.IntN(10) == 0}
			groups[g] = append(groups[g], r)
			for ; tag <= last; tag++ {
				w.outstanding[tag] = true
				refused[tag] = r.nack
			}
		}
		total := len(w.outstanding)
		for left := true; left; {
			left = false
			for g := range groups {
				if len(groups[g]) == 0 {
					continue
				}
				left = true
				if random.IntN(2) == 0 {
					r := groups[g][0]
					c.markConfirmed(r.first, r.last, r.nack)
					groups[g] = groups[g][1:]
				}
			}
			if random.IntN(3) == 0 {
				w.apply(c.appendFrames(nil))
			}
		}
		w.apply(c.appendFrames(nil))
		if len(w.outstanding) > 0 || len(w.acked)+len(w.nacked) != total {
			t.Fatalf("seed %d: %d tags were never confirmed", seed, len(w.outstanding))
		}
		for tag := range w.nacked {
			if !refused[tag] {
				t.Fatalf("seed %d: tag %d was nacked, want an ack", seed, tag)
			}
		}
		for tag := range w.acked {
			if refused[tag] {
				t.Fatalf("seed %d: tag %d was acked, want a nack", seed, tag)
			}
		}
		if c.words != nil || c.low != uint64(total) {
			t.Fatalf("seed %d: c.low = %d and len(c.words) = %d, want %d and 0", seed, c.low, len(c.words), total)
		}
	}
}

func TestConfirmsInOrderAreOneFrame(t *testing.T) {
	c := &confirms{channel: 3}
	c.markConfirmed(1, 1, false)
	c.markConfirmed(2, 100, false)
	if got, want := c.appendFrames(nil), amqp.AppendAck(nil, 3, 100, true); string(got) != string(want) {
		t.Errorf("the frames are %x, want %x", got, want)
	}
	c.markConfirmed(101, 101, false)
	if got, want := c.appendFrames(nil), amqp.AppendAck(nil, 3, 101, false); string(got) != string(want) {
		t.Errorf("the frames are %x, want %x", got, want)
	}
	if got := c.appendFrames(nil); len(got) != 0 {
		t.Errorf("got the extra confirms %x, want none", got)
	}
}

func TestOutOfOrderConfirmsAreNotDelayedOrRepeated(t *testing.T) {
	c := &confirms{channel: 1}
	c.markConfirmed(2, 3, false)
	want := amqp.AppendAck(amqp.AppendAck(nil, 1, 2, false), 1, 3, false)
	if got := c.appendFrames(nil); string(got) != string(want) {
		t.Errorf("the frames are %x, want %x", got, want)
	}
	c.markConfirmed(1, 1, false)
	if got, want := c.appendFrames(nil), amqp.AppendAck(nil, 1, 1, false); string(got) != string(want) {
		t.Errorf("the frames are %x, want %x", got, want)
	}
	c.markConfirmed(4, 6, false)
	if got, want := c.appendFrames(nil), amqp.AppendAck(nil, 1, 6, true); string(got) != string(want) {
		t.Errorf("the frames are %x, want %x", got, want)
	}
}

func TestConfirmsOutOfOrderTakeLittleMemory(t *testing.T) {
	c := &confirms{channel: 1}
	// The first publish is stuck in one group while a million others are confirmed.
	var frames []byte
	for tag := uint64(2); tag <= 1_000_000; tag++ {
		c.markConfirmed(tag, tag, false)
		frames = c.appendFrames(frames[:0])
	}
	if bytes := 8 * len(c.words); bytes > 130_000 {
		t.Errorf("a million confirms take %d bytes, want at most 130000", bytes)
	}
	c.markConfirmed(1, 1, false)
	if c.appendFrames(nil); c.words != nil || c.low != 1_000_000 {
		t.Errorf("c.low = %d and len(c.words) = %d, want 1000000 and 0", c.low, len(c.words))
	}
}

func TestClosedChannelGetsNoConfirms(t *testing.T) {
	c := &confirms{channel: 1, closed: true}
	c.markConfirmed(1, 5, false)
	if got := c.appendFrames(nil); len(got) != 0 {
		t.Errorf("sent %x on a closed channel, want nothing", got)
	}
}

func TestRefusedPublishesAreSplitFromTheirRange(t *testing.T) {
	confirms := []confirmRange{{first: 5, last: 8, op: 0}, {first: 1, last: 1, op: 4}, {first: 9, last: 11, op: 6}, {first: 2, last: 3, op: 9}}
	for _, c := range []struct {
		refused []int
		want    string
	}{
		{nil, "5-8 1-1 9-11 2-3"},
		{[]int{5}, "5-8 1-1 9-11 2-3"}, // Op 5 needs no confirm.
		{[]int{0}, "5-5! 6-8 1-1 9-11 2-3"},
		{[]int{1, 3}, "5-5 6-6! 7-7 8-8! 1-1 9-11 2-3"},
		{[]int{0, 1, 2, 3, 4, 5, 6}, "5-5! 6-6! 7-7! 8-8! 1-1! 9-9! 10-11 2-3"},
		{[]int{4, 7, 10, 12}, "5-8 1-1! 9-9 10-10! 11-11 2-2 3-3!"},
	} {
		var results []queue.OpResult
		for _, op := range c.refused {
			results = append(results, queue.OpResult{Op: op, Code: queue.TooOld}, queue.OpResult{Op: op, Code: queue.Exists})
		}
		var got []string
		for _, r := range splitRefused(confirms, results) {
			text := fmt.Sprintf("%d-%d", r.first, r.last)
			if r.refused {
				text += "!"
			}
			got = append(got, text)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("with ops %v refused the ranges are %v, want %s", c.refused, got, c.want)
		}
	}
}
