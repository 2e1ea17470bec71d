package backbone

import (
	"bytes"
	"errors"
	"testing"
	"time"
)

func TestFramesReadBackAsWritten(t *testing.T) {
	v := control{incarnation: 1, heard: 2, yours: 3, generation: 4, number: 5, received: 6, consumed: -7}
	for k := kindHello; k <= kindSwitch; k++ {
		if controlSizes[k] < 0 {
			continue
		}
		h := head{kind: k, sender: 9, epoch: 10}
		b := appendControl(nil, h, v)
		got, rest, err := parseHead(b)
		if err != nil || got != h {
			t.Fatalf("kind %d: parseHead = %+v, %v; want %+v", k, got, err, h)
		}
		c, err := parseControl(k, rest)
		if err != nil || !bytes.Equal(appendControl(nil, h, c), b) {
			t.Errorf("kind %d: parseControl = %+v, %v; want the fields that were encoded", k, c, err)
		}
		if _, err := parseControl(k, append(rest, 0)); !errors.Is(err, errFrame) {
			t.Errorf("kind %d with an extra byte: got %v, want errFrame", k, err)
		}
	}

	for _, c := range []control{{heard: 1, pair: 2}, {heard: 1, pair: 2, direct: true}, {heard: 1, direct: true}, {quiet: true}, {pair: 2, direct: true, quiet: true}} {
		b := appendControl(nil, head{kind: kindHello}, c)
		if got, err := parseControl(kindHello, b[headSize:]); err != nil || got != c {
			t.Errorf("the hello %+v decodes as %+v, %v; want it unchanged", c, got, err)
		}
	}

	targets := []target{{1, 2, 3}, {4, 5, 6}}
	b := appendData(nil, head{kind: kindData, sender: 1, epoch: 2}, 100, 90, targets)
	if len(b) != dataHeaderSize(len(targets)) {
		t.Errorf("header of %d bytes, want %d", len(b), dataHeaderSize(len(targets)))
	}
	d, payload, err := parseData(append(b[headSize:], "0123456789"...))
	if err != nil || string(payload) != "0123456789" || d.total != 100 || d.offset != 90 {
		t.Fatalf("parseData = %+v, %q, %v; want total 100, offset 90 and the ten digits", d, payload, err)
	}
	for _, want := range targets {
		if got, ok := d.target(want.recipient); !ok || got != want {
			t.Errorf("the target is %+v, want %+v", got, want)
		}
	}
	if _, ok := d.target(2); ok {
		t.Error("data.target found recipient 2, which is not in the frame")
	}
	if _, _, err := parseData(append(b[headSize:], "01234567890"...)); !errors.Is(err, errFrame) {
		t.Errorf("a payload beyond the total: got %v, want errFrame", err)
	}
}

func FuzzFrame(f *testing.F) {
	for k := kindHello; k <= kindGap; k++ {
		f.Add(appendControl(nil, head{kind: k, sender: 1, epoch: 2}, control{yours: 3, generation: 4}))
	}
	f.Add(appendControl(nil, head{kind: kindHello, epoch: 2}, control{heard: 1, pair: 2}))
	f.Add(appendControl(nil, head{kind: kindKnock, epoch: 2}, control{pair: 2, deaf: true}))
	f.Add(append(appendData(nil, head{kind: kindData, epoch: 1}, 3, 0, []target{{1, 2, 3}, {2, 3, 4}}), "abc"...))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, rest, err := parseHead(b)
		if err != nil {
			return
		}
		switch h.kind {
		case kindDatagram:
			return
		case kindData:
			d, payload, err := parseData(rest)
			if err != nil {
				return
			}
			var targets []target
			for n := range len(d.targets) / targetSize {
				recipient := d.targets[n*targetSize]
				found, ok := data{targets: d.targets[n*targetSize:]}.target(recipient)
				if !ok {
					t.Fatalf("data.target did not find recipient %d, which is in the frame", recipient)
				}
				targets = append(targets, found)
			}
			if again := append(appendData(nil, h, d.total, d.offset, targets), payload...); !bytes.Equal(again, b) {
				t.Fatalf("the frame %x re-encodes as %x, want the same bytes", b, again)
			}
		default:
			c, err := parseControl(h.kind, rest)
			if err != nil {
				return
			}
			if again := appendControl(nil, h, c); !bytes.Equal(again, b) {
				t.Fatalf("the frame %x re-encodes as %x, want the same bytes", b, again)
			}
		}
	})
}

// FuzzReceive feeds arbitrary bytes to a backbone that has peers. A broker of another version, or one
// with a bug, might send such bytes.
func FuzzReceive(f *testing.F) {
	r := newRecorder()
	r.forget, r.take = true, false
	config := Config{Name: "a", Peers: map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "c": "127.0.0.1:1"}, Handler: r, MaxMessage: 1 << 16}
	h := head{sender: 1, epoch: 7}
	for k := kindHello; k <= kindGap; k++ {
		h.kind = k
		f.Add(appendControl(nil, h, control{yours: 5, generation: 1}), []byte{})
	}
	h.kind = kindData
	frame := append(appendData(nil, h, 3, 0, []target{{0, 1, 1}}), "abc"...)
	h.kind = kindOpen
	f.Add(appendControl(nil, h, control{yours: 5, generation: 1}), frame)
	h.kind = kindDetour
	f.Add(append(append(appendHead(nil, h), 0, 2), frame...), append(append(appendHead(nil, h), 2, 0), frame...))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		b := newBackbone(config.withDefaults())
		r.b, b.epoch = b, 5
		b.epochs[1].Store(7)
		for _, c := range b.conns {
			c.out.up(1, 7)
			c.receiveFrame(first, noDetour)
			c.receiveFrame(second, noDetour)
			c.out.tick(time.Now(), 0, overdueAfter)
			c.in.tick()
		}
	})
}

func TestIsPartDetectsPartialMessages(t *testing.T) {
	targets := []target{{recipient: 1, generation: 1, number: 1}, {recipient: 2, generation: 1, number: 1}}
	data := func(total, offset uint32, payload int) []byte {
		return append(appendData(nil, head{kind: kindData, sender: 1, epoch: 1}, total, offset, targets), make([]byte, payload)...)
	}
	for _, row := range []struct {
		frame []byte
		part  bool
	}{
		{data(100, 0, 100), false},
		{data(100, 0, 60), true},
		{data(100, 60, 40), true},
		{data(0, 0, 0), false},
		{appendHead(nil, head{kind: kindDatagram, sender: 1, epoch: 1}), false},
		{append(appendHead(nil, head{kind: kindDatagram, sender: 1, epoch: 1}), make([]byte, 100)...), false},
		{nil, false},
	} {
		if got := isPart(row.frame[:min(len(row.frame), dataFixed)], len(row.frame)); got != row.part {
			t.Errorf("%d bytes of kind %v: isPart = %t, want %t", len(row.frame), row.frame[:min(len(row.frame), 1)], got, row.part)
		}
	}
}

func TestBeatFrameCarriesHelloAndDatagram(t *testing.T) {
	h := head{kind: kindHello, sender: 2, epoch: 9}
	for _, hello := range []control{{incarnation: 3, heard: 4}, {incarnation: 3, heard: 4, direct: true, pair: 5}} {
		frame := appendBeat(appendControl(nil, h, hello), []byte("datagram"))
		got, rest, err := parseHead(frame)
		if err != nil || got.kind != kindBeat || got.sender != h.sender || got.epoch != h.epoch {
			t.Fatalf("parseHead = %+v, %v; want a beat with the hello's sender and epoch", got, err)
		}
		first, datagram, err := parseBeat(rest)
		if err != nil || string(datagram) != "datagram" {
			t.Fatalf("parseBeat = %q, %v; want the original datagram", datagram, err)
		}
		if back, err := parseControl(kindHello, first); err != nil || back != hello {
			t.Errorf("the hello decodes as %+v, %v; want %+v", back, err, hello)
		}
	}
	for _, bad := range [][]byte{nil, {1}, {17, 0}} {
		if _, _, err := parseBeat(bad); err == nil {
			t.Errorf("parseBeat accepted % x, want an error", bad)
		}
	}
}
