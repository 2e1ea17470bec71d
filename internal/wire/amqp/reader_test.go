package amqp

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestReaderParsesFramesAcrossReadBoundaries(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	var stream []byte
	var want []Frame
	for range 300 {
		f := Frame{Type: uint8(1 + r.IntN(3)), Channel: uint16(r.Uint32()), Payload: []byte(randomText(r, 300))}
		switch r.IntN(20) {
		case 0:
			f = Frame{Type: FrameHeartbeat, Payload: []byte{}}
		case 1:
			f.Payload = bytes.Repeat([]byte{byte(r.Uint32())}, r.IntN(131072-8+1))
		}
		want = append(want, f)
		stream = AppendFrame(stream, f.Type, f.Channel, f.Payload)
	}
	for name, source := range map[string]io.Reader{
		"all at once":     bytes.NewReader(stream),
		"byte by byte":    iotest.OneByteReader(bytes.NewReader(stream)),
		"in halves":       iotest.HalfReader(bytes.NewReader(stream)),
		"EOF with data":   iotest.DataErrReader(bytes.NewReader(stream)),
		"in random parts": &randomReader{r, stream},
	} {
		t.Run(name, func(t *testing.T) {
			reader := NewReader(source, 131072)
			for i, f := range want {
				got, err := reader.Next()
				if err != nil || got.Type != f.Type || got.Channel != f.Channel || !bytes.Equal(got.Payload, f.Payload) {
					t.Fatalf("seed %d: frame %d: got type %d, channel %d, %d bytes, error %v; want the frame as written", seed, i, got.Type, got.Channel, len(got.Payload), err)
				}
			}
			for range 2 {
				if _, err := reader.Next(); err != io.EOF {
					t.Fatalf("seed %d: got %v at the end, want io.EOF", seed, err)
				}
			}
			if reader.Size() != 0 {
				t.Error("the reader holds a buffer after the stream ended, want none")
			}
		})
	}
}

// randomReader returns its bytes in parts of random sizes, some empty.
type randomReader struct {
	random *rand.Rand
	rest   []byte
}

func (r *randomReader) Read(b []byte) (int, error) {
	if len(r.rest) == 0 {
		return 0, io.EOF
	}
	longest := []int{1, 10, 5000, 200_000}[r.random.IntN(4)]
	n := copy(b, r.rest[:min(len(r.rest), r.random.IntN(longest+1))])
	r.rest = r.rest[n:]
	return n, nil
}

func TestMalformedFramesAreRefusedAsRabbitMQDoes(t *testing.T) {
	// The texts are RabbitMQ 3.10.8's answers. Our behaviour differs only for an unknown frame type:
	// we refuse the frame at once, while RabbitMQ first waits for the payload.
	for _, c := range []struct{ name, bytes, text string }{
		{"bad end marker", "\x03\x00\x01\x00\x00\x00\x03abc\xcd", `FRAME_ERROR - type 3, all octets = <<"abc">>: {invalid_frame_end_marker,205}`},
		{"bad end marker of a long frame", "\x03\x00\x01\x00\x00\x00\x12" + strings.Repeat("\x01", 18) + "\xcd",
			"FRAME_ERROR - type 3, first 16 octets = <<1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1>>: {invalid_frame_end_marker,205}"},
		{"unknown type", "\x09\x00\x01\x00\x00\x00\x03", "FRAME_ERROR - type 9, all octets = <<>>: unknown_frame"},
		{"type 0", "\x00\x00\x01\x00\x00\x00\x03", "FRAME_ERROR - type 0, all octets = <<>>: unknown_frame"},
		{"oversized frame", "\x03\x00\x01\x00\x02\x00\x01", "FRAME_ERROR - type 3, all octets = <<>>: {frame_too_large,131073,131064}"},
		{"heartbeat on a channel", "\x08\x00\x01\x00\x00\x00\x00", "UNEXPECTED_FRAME - type 8, all octets = <<>>"},
		{"heartbeat with a payload", "\x08\x00\x00\x00\x00\x00\x01", "FRAME_ERROR - type 8, all octets = <<>>: unknown_frame"},
		{"another protocol", "GET / HTTP/1.1\r\n", "FRAME_ERROR - type 71, all octets = <<>>: {frame_too_large,539959368,131064}"},
	} {
		t.Run(c.name, func(t *testing.T) {
			stream := AppendHeartbeat(nil)
			stream = append(stream, c.bytes...)
			reader := NewReader(bytes.NewReader(stream), 131072)
			_, err := reader.Next()
			testsupport.Must(t, err)
			if !reader.Buffered() {
				t.Error("Buffered() = false, want true: Next can return the error without reading more bytes")
			}
			for range 2 {
				_, err := reader.Next()
				var e *Error
				if !errors.As(err, &e) || e.Text != c.text || !e.Connection {
					t.Errorf("got %v, want the connection error %q", err, c.text)
				}
			}
		})
	}
}

func TestAPayloadMayBeAsLongAsFrameMax(t *testing.T) {
	// RabbitMQ tolerates frames that exceed frame_max by eight octets.
	reader := NewReader(bytes.NewReader(AppendFrame(nil, FrameBody, 1, make([]byte, 4096))), 4096)
	if f, err := reader.Next(); err != nil || len(f.Payload) != 4096 {
		t.Errorf("got a payload of %d bytes, %v; want 4096", len(f.Payload), err)
	}
	reader = NewReader(bytes.NewReader(AppendFrame(nil, FrameBody, 1, make([]byte, 4097))), 4096)
	if _, err := reader.Next(); !isCode(err, CodeFrameError) {
		t.Errorf("a payload of 4097 bytes gave %v, want a frame error", err)
	}
	reader = NewReader(bytes.NewReader(AppendFrame(nil, FrameBody, 1, make([]byte, 1<<20))), 4096)
	reader.SetMaxFrame(0)
	if f, err := reader.Next(); err != nil || len(f.Payload) != 1<<20 {
		t.Errorf("got a payload of %d bytes, %v; want 1 MiB", len(f.Payload), err)
	}
}

func TestTruncatedFrameGivesUnexpectedEOF(t *testing.T) {
	frame := AppendFrame(nil, FrameBody, 1, []byte("body"))
	for n := 1; n < len(frame); n++ {
		if _, err := NewReader(bytes.NewReader(frame[:n]), 0).Next(); err != io.ErrUnexpectedEOF {
			t.Errorf("a frame cut to %d bytes gave %v, want io.ErrUnexpectedEOF", n, err)
		}
	}
	if _, err := NewReader(bytes.NewReader(nil), 0).Next(); err != io.EOF {
		t.Errorf("an empty stream gave %v, want io.EOF", err)
	}
}

func TestTheProtocolHeader(t *testing.T) {
	for header, want := range map[string]error{
		"AMQP\x00\x00\x09\x01":     nil,
		"AMQP\x01\x01\x00\x09":     nil,
		"AMQP\x01\x01\x09\x01":     nil,
		"AMQP\x00\x00\x09\x01rest": nil,
		"AMQP\x00\x00\x08\x00":     ErrProtocolHeader,
		"AMQP\x03\x01\x00\x00":     ErrProtocolHeader,
		"GET / HTTP/1.1":           ErrProtocolHeader,
		"AMQP":                     io.ErrUnexpectedEOF,
		"":                         io.EOF,
	} {
		if err := NewReader(iotest.OneByteReader(strings.NewReader(header)), 4096).ProtocolHeader(); err != want {
			t.Errorf("header %q: ProtocolHeader returned %v, want %v", header, err, want)
		}
	}
	reader := NewReader(bytes.NewReader(AppendHeartbeat([]byte(ProtocolHeader))), 4096)
	testsupport.Must(t, reader.ProtocolHeader())
	if f, err := reader.Next(); err != nil || f.Type != FrameHeartbeat {
		t.Errorf("Next returned %+v, %v; want a heartbeat", f, err)
	}
}

func TestBufferedIsFalseWhenNextMayBlock(t *testing.T) {
	client, server := net.Pipe()
	defer client.Close()
	defer server.Close()
	two := AppendHeartbeat(AppendFrame(nil, FrameBody, 1, []byte("body")))
	reader := NewReader(server, 4096)
	if reader.Buffered() {
		t.Error("Buffered is true before any input")
	}
	go client.Write(append(two, two[:9]...))
	for i, want := range []bool{true, false} {
		_, err := reader.Next()
		testsupport.Must(t, err)
		if reader.Buffered() != want {
			t.Errorf("after frame %d, Buffered() = %t, want %t", i, !want, want)
		}
	}
	go client.Write(two[9:12])
	if f, err := reader.Next(); err != nil || string(f.Payload) != "body" || reader.Buffered() {
		t.Errorf("Next returned %+v, %v; want the body frame and nothing more buffered", f, err)
	}
}

func TestADeadlineLosesNoByte(t *testing.T) {
	for name, pair := range pairs(t) {
		t.Run(name, func(t *testing.T) {
			client, server := pair[0], pair[1]
			frame := AppendFrame(nil, FrameBody, 1, bytes.Repeat([]byte("x"), 5000))
			reader := NewReader(server, 131072)
			for cut := 0; cut < len(frame); cut += 1000 {
				end := min(cut+1000, len(frame))
				written := make(chan error, 1)
				go func() { _, err := client.Write(frame[cut:end]); written <- err }()
				if end == len(frame) {
					break
				}
				idleWith(t, reader, server, end)
				testsupport.Must(t, <-written)
			}
			server.SetReadDeadline(time.Time{})
			if f, err := reader.Next(); err != nil || len(f.Payload) != 5000 {
				t.Fatalf("got a payload of %d bytes, %v; want 5000", len(f.Payload), err)
			}
			server.SetReadDeadline(time.Now().Add(-time.Second))
			if _, err := reader.Next(); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("Next returned %v after the deadline, want os.ErrDeadlineExceeded", err)
			}
			server.Close()
			if _, err := reader.Next(); !errors.Is(err, net.ErrClosed) && !errors.Is(err, io.ErrClosedPipe) {
				t.Fatalf("Next returned %v after Close, want net.ErrClosed or io.ErrClosedPipe", err)
			}
		})
	}
}

// idleWith calls Next with a short deadline, at least once, until the reader has buffered the given
// number of bytes. Each call must time out.
func idleWith(t *testing.T, reader *Reader, server net.Conn, unread int) {
	t.Helper()
	for first := true; first || len(reader.Unread()) < unread; first = false {
		server.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
		if _, err := reader.Next(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("Next returned %v, want os.ErrDeadlineExceeded", err)
		}
	}
}

// pairs makes a connection of each kind that a Reader treats differently.
func pairs(t *testing.T) map[string][2]net.Conn {
	t.Helper()
	dialled, accepted := testsupport.TCPPair(t)
	a, b := net.Pipe()
	t.Cleanup(func() {
		a.Close()
		b.Close()
	})
	return map[string][2]net.Conn{"TCP": {dialled, accepted}, "pipe": {a, b}}
}

func TestIdleReaderShrinksItsBuffer(t *testing.T) {
	for name, pair := range pairs(t) {
		t.Run(name, func(t *testing.T) {
			client, server := pair[0], pair[1]
			load := bytes.Repeat(AppendFrame(nil, FrameBody, 1, make([]byte, 1000)), 1000)
			go client.Write(load)
			reader := NewReader(server, 131072)
			largest := 0
			for range 1000 {
				_, err := reader.Next()
				testsupport.Must(t, err)
				largest = max(largest, reader.Size())
			}
			// On a socket the kernel decides how much a read returns, so check only the pipe.
			if name == "pipe" && largest != 136<<10 {
				t.Errorf("under load the buffer grew to %d bytes, want the largest pooled size", largest)
			}
			// The stream goes idle in the middle of a small frame.
			go client.Write([]byte{FrameMethod, 0, 1, 0, 0, 0, 4, 1})
			idleWith(t, reader, server, 8)
			if held := reader.Size(); held > 4096 {
				t.Errorf("an idle reader with a partial frame holds %d bytes, want at most 4096", held)
			}
			go client.Write([]byte{2, 3, 4, FrameEnd})
			server.SetReadDeadline(time.Time{})
			if f, err := reader.Next(); err != nil || !bytes.Equal(f.Payload, []byte{1, 2, 3, 4}) {
				t.Fatalf("Next returned %+v, %v; want the payload [1 2 3 4]", f, err)
			}
			idleWith(t, reader, server, 0)
			if name == "TCP" && reader.Size() != 0 {
				t.Errorf("the idle reader holds %d bytes, want no buffer", reader.Size())
			}
			if name != "TCP" && reader.Size() > 4096 {
				t.Errorf("the idle reader holds %d bytes, want at most 4096", reader.Size())
			}
		})
	}
}

func TestAnnouncedFrameSizeIsNotPreallocated(t *testing.T) {
	head := []byte{FrameBody, 0, 1, 0xff, 0xff, 0xff, 0xf0, 'x'}
	reader := NewReader(bytes.NewReader(head), 0)
	allocated := testing.AllocsPerRun(1, func() { reader.Next() })
	if len(reader.Unread()) > 0 || allocated > 4 {
		t.Errorf("%v allocations, want at most 4 and no unread bytes", allocated)
	}
	// A frame of 1 MiB exceeds the largest pooled buffer. Memory must grow with the bytes received.
	reader = NewReader(iotest.OneByteReader(bytes.NewReader(AppendFrame(nil, FrameBody, 1, make([]byte, 1<<20)))), 0)
	if f, err := reader.Next(); err != nil || len(f.Payload) != 1<<20 || reader.Size() > 4<<20 {
		t.Errorf("got a payload of %d bytes in a buffer of %d bytes (error: %v), want 1 MiB in a buffer of at most 4 MiB", len(f.Payload), reader.Size(), err)
	}
}

func TestTenThousandIdleReadersCostLittle(t *testing.T) {
	// If the stream is not a plain socket (TLS, for example), an idle reader keeps the smallest buffer.
	before := heap()
	readers := make([]*Reader, 10_000)
	for i := range readers {
		readers[i] = NewReader(&dataThenError{AppendHeartbeat(nil), os.ErrDeadlineExceeded}, 131072)
		_, err := readers[i].Next()
		testsupport.Must(t, err)
		if _, err := readers[i].Next(); err != os.ErrDeadlineExceeded {
			t.Fatalf("Next returned %v, want os.ErrDeadlineExceeded", err)
		}
	}
	if each := (heap() - before) / len(readers); each > 5000 {
		t.Errorf("each reader takes %d bytes, want at most 5000", each)
	}
	runtime.KeepAlive(readers)
}

func heap() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestReaderFailsAfterRepeatedEmptyReads(t *testing.T) {
	if _, err := NewReader(emptyReader{}, 0).Next(); err != io.ErrNoProgress {
		t.Errorf("Next returned %v, want io.ErrNoProgress", err)
	}
}

type emptyReader struct{}

func (emptyReader) Read([]byte) (int, error) { return 0, nil }

func TestReaderReturnsFramesBeforeTheReadError(t *testing.T) {
	broken := errors.New("broken")
	reader := NewReader(&dataThenError{AppendHeartbeat(nil), broken}, 0)
	if f, err := reader.Next(); err != nil || f.Type != FrameHeartbeat {
		t.Errorf("Next returned %+v, %v; want a heartbeat", f, err)
	}
	if _, err := reader.Next(); err != broken {
		t.Errorf("Next returned %v, want the stream's error %v", err, broken)
	}
}

type dataThenError struct {
	data []byte
	err  error
}

func (d *dataThenError) Read(b []byte) (int, error) {
	n := copy(b, d.data)
	d.data = d.data[n:]
	return n, d.err
}

func TestTheFrameHeadIsBigEndian(t *testing.T) {
	frame := AppendFrame(nil, FrameBody, 0x0102, make([]byte, 0x030405))
	if binary.BigEndian.Uint16(frame[1:]) != 0x0102 || binary.BigEndian.Uint32(frame[3:]) != 0x030405 || frame[len(frame)-1] != 206 {
		t.Errorf("the frame head is %x, want channel 0102 and size 00030405, and the end marker ce", frame[:7])
	}
}
