package confirmed

import (
	"math/rand/v2"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// frameEncoder encodes confirms as AMQP 0-9-1 does on channel 1.
type frameEncoder struct{}

func (frameEncoder) AppendAck(dst []byte, tag uint64, multiple bool) []byte {
	return amqp.AppendAck(dst, 1, tag, multiple)
}

func (frameEncoder) AppendNack(dst []byte, tag uint64) []byte {
	return amqp.AppendNack(dst, 1, tag, false)
}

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
		if each == tag || (multiple && each < tag) {
			delete(w.outstanding, each)
			into[each] = true
		}
	}
}

func TestEachTagGetsOneCorrectConfirm(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		c := new(Tags)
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
					c.Add(r.first, r.last, r.nack)
					groups[g] = groups[g][1:]
				}
			}
			if random.IntN(3) == 0 {
				w.apply(c.Append(nil, frameEncoder{}))
			}
		}
		w.apply(c.Append(nil, frameEncoder{}))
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
	c := new(Tags)
	c.Add(1, 1, false)
	c.Add(2, 100, false)
	if got, want := c.Append(nil, frameEncoder{}), amqp.AppendAck(nil, 1, 100, true); string(got) != string(want) {
		t.Errorf("the frames are %x, want %x", got, want)
	}
	c.Add(101, 101, false)
	if got, want := c.Append(nil, frameEncoder{}), amqp.AppendAck(nil, 1, 101, false); string(got) != string(want) {
		t.Errorf("the frames are %x, want %x", got, want)
	}
	if got := c.Append(nil, frameEncoder{}); len(got) != 0 {
		t.Errorf("got the extra confirms %x, want none", got)
	}
}

func TestOutOfOrderConfirmsAreNotDelayedOrRepeated(t *testing.T) {
	c := new(Tags)
	c.Add(2, 3, false)
	want := amqp.AppendAck(amqp.AppendAck(nil, 1, 2, false), 1, 3, false)
	if got := c.Append(nil, frameEncoder{}); string(got) != string(want) {
		t.Errorf("the frames are %x, want %x", got, want)
	}
	c.Add(1, 1, false)
	if got, want := c.Append(nil, frameEncoder{}), amqp.AppendAck(nil, 1, 1, false); string(got) != string(want) {
		t.Errorf("the frames are %x, want %x", got, want)
	}
	c.Add(4, 6, false)
	if got, want := c.Append(nil, frameEncoder{}), amqp.AppendAck(nil, 1, 6, true); string(got) != string(want) {
		t.Errorf("the frames are %x, want %x", got, want)
	}
}

func TestConfirmsOutOfOrderTakeLittleMemory(t *testing.T) {
	c := new(Tags)
	// The first publish is stuck in one group while a million others are confirmed.
	var frames []byte
	for tag := uint64(2); tag <= 1_000_000; tag++ {
		c.Add(tag, tag, false)
		frames = c.Append(frames[:0], frameEncoder{})
	}
	if bytes := 8 * len(c.words); bytes > 130_000 {
		t.Errorf("a million confirms take %d bytes, want at most 130000", bytes)
	}
	c.Add(1, 1, false)
	c.Append(nil, frameEncoder{})
	if c.words != nil || c.low != 1_000_000 {
		t.Errorf("c.low = %d and len(c.words) = %d, want 1000000 and 0", c.low, len(c.words))
	}
}
