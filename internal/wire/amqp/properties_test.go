package amqp

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"
)

// header makes a content header's payload.
func header(properties []byte, size uint64) []byte {
	frame := AppendHeader(nil, 1, size, properties)
	return frame[frameHeadSize : len(frame)-1]
}

func TestRandomPropertiesRoundTrip(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	for range 300 {
		p := randomProperties(r)
		encoded := p.Append(nil)
		class, size, raw, err := ParseHeader(header(encoded, 77))
		if err != nil || class != ClassBasic || size != 77 || !bytes.Equal(raw, encoded) {
			t.Fatalf("seed %d: ParseHeader = %d, %d, %x, %v; want class basic, size 77 and %x", seed, class, size, raw, err, encoded)
		}
		var back Properties
		if err := back.Parse(raw); err != nil || !reflect.DeepEqual(back, p) {
			t.Fatalf("seed %d:\na round trip changed %+v to\n%+v, %v", seed, p, back, err)
		}
		if again := back.Append(nil); !bytes.Equal(again, encoded) {
			t.Fatalf("seed %d: a round trip changed %x to %x", seed, encoded, again)
		}
		comparePeeks(t, raw, p)
		for n := range len(raw) {
			if err := back.Parse(raw[:n]); !isCode(err, CodeSyntaxError) || RawProperties(raw[:n]).Valid() {
				t.Fatalf("seed %d: properties cut to %d of %d bytes: got %v, want a syntax error and Valid() = false", seed, n, len(raw), err)
			}
			// On malformed input the accessors only promise not to panic.
			peekAll(raw[:n])
			RawProperties(raw[:n]).AppendWithInteger(nil, "k", 1)
		}
	}
}

// comparePeeks checks RawProperties' accessors against the decoded properties.
func comparePeeks(t *testing.T, raw RawProperties, p Properties) {
	t.Helper()
	for flag, peek := range map[uint16]struct {
		get  func() ([]byte, bool)
		want string
	}{
		FlagReplyTo:    {raw.ReplyTo, p.ReplyTo},
		FlagExpiration: {raw.Expiration, p.Expiration},
		FlagMessageID:  {raw.MessageID, p.MessageID},
		FlagUserID:     {raw.UserID, p.UserID},
	} {
		got, ok := peek.get()
		if string(got) != peek.want || ok != (p.Present&flag != 0) {
			t.Fatalf("the accessor for flag %x returned %q, %t, want %q", flag, got, ok, peek.want)
		}
	}
	if raw.Priority() != p.Priority {
		t.Fatalf("priority %d, want %d", raw.Priority(), p.Priority)
	}
	headers, ok := raw.Headers()
	if ok != (p.Present&FlagHeaders != 0) {
		t.Fatalf("Headers returned ok = %t, want %t", ok, !ok)
	}
	if ok {
		if got, err := headers.Parse(); err != nil || len(got) != len(p.Headers) {
			t.Fatalf("parsing the headers returned %v, %v; want %v", got, err, p.Headers)
		}
	}
}

func peekAll(raw RawProperties) {
	raw.Headers()
	raw.Priority()
	raw.ReplyTo()
	raw.Expiration()
	raw.MessageID()
	raw.UserID()
}

func TestAppendSetsFlagsOfNonZeroProperties(t *testing.T) {
	p := Properties{ContentType: "text/plain", DeliveryMode: 2, Headers: Table{"k": "v"}, Timestamp: time.Unix(1, 0).UTC(), AppID: "a"}
	var back Properties
	if err := back.Parse(p.Append(nil)); err != nil {
		t.Fatal(err)
	}
	if want := uint16(FlagContentType | FlagDeliveryMode | FlagHeaders | FlagTimestamp | FlagAppID); back.Present != want {
		t.Errorf("flags %016b, want %016b", back.Present, want)
	}
	p.Present = back.Present
	if !reflect.DeepEqual(back, p) {
		t.Errorf("got %+v, want %+v", back, p)
	}
	// An empty property stays present. To remove it, clear both its value and its flag.
	back.ContentType = ""
	if got := RawProperties(back.Append(nil)); got.Flags()&FlagContentType == 0 {
		t.Error("the empty content type is absent, want it present because its flag is set")
	}
	back.Present &^= FlagContentType
	if got := RawProperties(back.Append(nil)); got.Flags()&FlagContentType != 0 {
		t.Error("the content type is present after its flag was cleared, want it absent")
	}
	if got := (&Properties{}).Append(nil); !bytes.Equal(got, []byte{0, 0}) {
		t.Errorf("empty properties are encoded as %x, want 0000", got)
	}
}

func TestMalformedHeadersAreRefused(t *testing.T) {
	ok := header([]byte{0, 0}, 0)
	for name, c := range map[string]struct {
		payload []byte
		code    uint16
	}{
		"empty payload":         {nil, CodeFrameError},
		"truncated body size":   {ok[:10], CodeFrameError},
		"no flags":              {ok[:12], CodeFrameError},
		"class without content": {append([]byte{0, 50}, ok[2:]...), CodeUnexpectedFrame},
		"weight 1":              {append([]byte{0, 60, 0, 1}, ok[4:]...), CodeUnexpectedFrame},
		"continuation flag":     {header([]byte{0, 1, 0, 0}, 0), CodeSyntaxError},
		"an unused flag":        {header([]byte{0, 2}, 0), CodeSyntaxError},
		"trailing byte":         {header([]byte{0, 0, 0}, 0), CodeSyntaxError},
		"truncated string":      {header([]byte{0x80, 0, 5, 'a'}, 0), CodeSyntaxError},
		"unknown field type":    {header([]byte("\x20\x00\x00\x00\x00\x03\x01aZ"), 0), CodeSyntaxError},
		"wrong table length":    {header([]byte("\x20\x00\x00\x00\x00\x04\x01aV"), 0), CodeSyntaxError},
		"half a timestamp":      {header([]byte("\x00\x40\x00\x00\x00\x00"), 0), CodeSyntaxError},
	} {
		if _, _, _, err := ParseHeader(c.payload); !isCode(err, c.code) {
			t.Errorf("%s: ParseHeader returned %v, want code %d", name, err, c.code)
		}
	}
}

func TestAHeaderIsSetWithoutTouchingTheRest(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	for range 1000 {
		p := randomProperties(r)
		if r.IntN(2) == 0 && p.Headers != nil {
			p.Headers["x-delivery-count"] = randomField(r, 1)
		}
		raw := RawProperties(p.Append(nil))
		got := raw.AppendWithInteger([]byte("head"), "x-delivery-count", -3)[4:]
		var back Properties
		if err := back.Parse(got); err != nil || !RawProperties(got).Valid() {
			t.Fatalf("seed %d: the changed properties are invalid: %v", seed, err)
		}
		if p.Headers == nil {
			p.Headers = Table{}
		}
		p.Headers["x-delivery-count"] = int64(-3)
		p.Present |= FlagHeaders
		if !reflect.DeepEqual(back, p) {
			t.Fatalf("seed %d:\ngot  %+v\nwant %+v", seed, back, p)
		}
		headers, _ := RawProperties(got).Headers()
		if f, ok := headers.Lookup("x-delivery-count"); !ok || int64(binary.BigEndian.Uint64(f.Bytes)) != -3 {
			t.Fatalf("seed %d: x-delivery-count is %v, want -3", seed, f)
		}
	}
	if got := RawProperties([]byte{0x80, 0}).AppendWithInteger(nil, "k", 1); !bytes.Equal(got, []byte{0x80, 0}) {
		t.Errorf("malformed properties became %x, want them unchanged", got)
	}
}

func TestReplyToIsSetWithoutTouchingTheRest(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	for range 1000 {
		p := randomProperties(r)
		got := RawProperties(p.Append(nil)).AppendWithReplyTo([]byte("head"), "to me")[4:]
		var back Properties
		if err := back.Parse(got); err != nil || !RawProperties(got).Valid() {
			t.Fatalf("seed %d: the changed properties are invalid: %v", seed, err)
		}
		p.ReplyTo = "to me"
		p.Present |= FlagReplyTo
		if !reflect.DeepEqual(back, p) {
			t.Fatalf("seed %d:\ngot  %+v\nwant %+v", seed, back, p)
		}
	}
	if got := RawProperties([]byte{0x80, 0}).AppendWithReplyTo(nil, "x"); !bytes.Equal(got, []byte{0x80, 0}) {
		t.Errorf("malformed properties became %x, want them unchanged", got)
	}
}

func TestABodyIsSplitByFrameMax(t *testing.T) {
	body := bytes.Repeat([]byte("0123456789"), 1000)
	for _, c := range []struct {
		frameMax uint32
		frames   int
	}{{0, 1}, {4096, 3}, {5008, 2}, {5007, 3}, {10008, 1}, {10007, 2}, {131072, 1}} {
		got := AppendContent([]byte("head"), 3, c.frameMax, []byte{0, 0}, body)
		if want := 4 + 22 + len(body) + c.frames*frameOverhead; len(got) != want {
			t.Errorf("frame max %d: the frames take %d bytes, want %d", c.frameMax, len(got), want)
		}
		reader := NewReader(bytes.NewReader(got[4:]), 0)
		frame, err := reader.Next()
		if err != nil || frame.Type != FrameHeader || frame.Channel != 3 {
			t.Fatalf("frame max %d: got %+v, %v; want a header frame on channel 3", c.frameMax, frame, err)
		}
		var back []byte
		for range c.frames {
			frame, err := reader.Next()
			if err != nil || frame.Type != FrameBody || (c.frameMax > 0 && len(frame.Payload)+8 > int(c.frameMax)) {
				t.Fatalf("frame max %d: got %+v, %v; want a body frame within the limit", c.frameMax, frame, err)
			}
			back = append(back, frame.Payload...)
		}
		if reader.Buffered() || !bytes.Equal(back, body) {
			t.Errorf("frame max %d: got extra frames or a different body, want exactly the body's frames", c.frameMax)
		}
	}
	if got := AppendContent(nil, 1, 4096, []byte{0, 0}, nil); len(got) != 22 {
		t.Errorf("an empty body is encoded as %x, want only a header frame of 22 bytes", got)
	}
}
