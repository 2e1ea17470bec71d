package pumps

import (
	"bytes"
	"io"
	"net"
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// loopback is a connection that reads what was written to it.
type loopback struct {
	net.Conn
	buffer bytes.Buffer
}

func (l *loopback) Read(p []byte) (int, error)  { return l.buffer.Read(p) }
func (l *loopback) Write(p []byte) (int, error) { return l.buffer.Write(p) }
func (l *loopback) Close() error                { return nil }

func TestWrappedHeadersLeaveAsTheyArrived(t *testing.T) {
	const big = "\x01bL12345678"
	frames := amqp.AppendContent(amqp.AppendHeartbeat(nil), 1, 4096, []byte("\x70\x00\x01e\x00\x00\x00\x0e\x01aV"+big+"\x02"), make([]byte, 5000))
	in := &loopback{}
	in.buffer.Write(frames)
	wrapped, _ := io.ReadAll(&headerWrapper{socket: newSocket(in, in)})
	if !bytes.Contains(wrapped, []byte(wrappedHeader+"x\x00\x00\x00\x0b"+big)) {
		t.Fatalf("got %.120q, want the header b inside a byte array", wrapped)
	}
	for _, chunk := range []int{1, 5, 4096} {
		out := &loopback{}
		w := &headerWrapper{socket: newSocket(out, out), greeted: true}
		for rest := wrapped; len(rest) > 0; rest = rest[min(chunk, len(rest)):] {
			if _, err := w.Write(rest[:min(chunk, len(rest))]); err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(out.buffer.Bytes(), frames) {
			t.Errorf("in writes of %d bytes: got %.80q, want %.80q", chunk, out.buffer.Bytes(), frames)
		}
	}
}

// The header frames come from other brokers, so the code must not panic on any input.
func FuzzHeaderFrames(f *testing.F) {
	f.Add([]byte("\xe0\x00\x01c\x01e\x00\x00\x00\x0b\x01bL12345678"))
	f.Fuzz(func(t *testing.T, properties []byte) {
		changeHeaders(changeHeaders(amqp.AppendHeader(nil, 1, 0, properties), wrapHeaders), unwrapHeaders)
	})
}
