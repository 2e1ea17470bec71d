package transport

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/wire/websocket"
)

const (
	// frameHead is the size of AMQP's protocol headers, and of its shortest frame. So many bytes tell a frame's size.
	frameHead = 8
	// maxWebMessage bounds a message with several frames, in bytes. Netty's clients refuse one above 64 KiB by default.
	maxWebMessage = 32 << 10
	// maxJoined is the size up to which a payload is copied behind its header, so that TLS needs only one record.
	maxJoined = 4 << 10
)

// amqpSubprotocols has the name from AMQP 1.0's WebSocket binding, the name from its draft, and one that rhea's
// examples offer first. Clients of 0-9-1 usually name none.
var amqpSubprotocols = []string{"amqp", "AMQPWSB10", "binary"}

// WebStream carries either version of AMQP over WebSocket. Their servers encode frames as for TCP, and the stream
// puts those into binary messages. A message has only whole frames, because some clients can't join a split one.
type WebStream struct {
	conn   net.Conn
	sizeOf FrameSize // of the output
	page   login.Page

	// The reader owns these fields.
	reader *websocket.Reader
	client *messaging.Connection // nil during the handshake
	ahead  []byte                // see noticeClose

	readAhead atomic.Uint64          // counts all bytes that have passed through ahead
	pong      atomic.Pointer[[]byte] // it precedes the next message

	// The goroutine that writes to the socket owns these fields.
	begun   []byte // the beginning of a frame, if it doesn't tell the frame's size yet
	missing int    // the bytes that the current message still needs
	closed  bool   // writeClose has written its frame
}

// UpgradeToAMQP answers a client's handshake of WebSocket. From then on, the Socket's input and output pass through
// its field Web. REQUIRES: the Socket has read nothing.
func (s *Socket) UpgradeToAMQP(web *protocolconf.Web, sizeOf FrameSize) error {
	reader, header, err := websocket.Upgrade(s.Conn, endpointOf(web), amqpSubprotocols)
	if err != nil {
		return fmt.Errorf("websocket: %w", err)
	}
	s.UseWeb(&WebStream{conn: s.Conn, page: pageOf(header, web), reader: reader}, sizeOf)
	return nil
}

// UseWeb makes a Socket use the stream of another one, which is not used again.
func (s *Socket) UseWeb(w *WebStream, sizeOf FrameSize) {
	w.sizeOf = sizeOf
	s.Web, s.Page = w, w.page
	s.Input.Open(w)
}

// Serve says that a connection's writer has started. The stream may be nil.
func (w *WebStream) Serve(c *messaging.Connection) {
	if w != nil {
		w.client = c
		c.WhileBlocked(w.noticeClose)
	}
}

// Read implements io.Reader. The client's close is io.EOF.
func (w *WebStream) Read(p []byte) (int, error) {
	if len(w.ahead) == 0 {
		w.ahead = nil
		return w.readPayload(p)
	}
	n := copy(p, w.ahead)
	w.ahead = w.ahead[n:]
	return n, nil
}

// readPayload reads until it has data or an error, and answers pings meanwhile.
func (w *WebStream) readPayload(p []byte) (int, error) {
	for {
		n, err := w.reader.Read(p)
		if pong := w.reader.TakePong(); pong != nil {
			w.answerPing(pong)
		}
		if err != websocket.ErrNoData {
			return n, err
		}
	}
}

func (w *WebStream) answerPing(pong []byte) {
	if w.client == nil {
		_, _ = w.conn.Write(pong) // The next read fails too.
		return
	}
	w.pong.Store(&pong)
	w.client.SendHeartbeat() // The pong leaves with it, or with the output that is waiting.
}

// noticeClose does for a blocked client what Conn.noticeWebClose does.
func (w *WebStream) noticeClose() {
	w.conn.SetReadDeadline(time.Now().Add(glanceTime))
	defer w.conn.SetReadDeadline(time.Now()) // The first deadline may have taken an interrupt back.
	var err error
	for err == nil && len(w.ahead) < maxRest {
		var piece [1 << 10]byte
		var n int
		n, err = w.readPayload(piece[:])
		w.ahead = append(w.ahead, piece[:n]...)
		w.readAhead.Add(uint64(n))
	}
	if err == io.EOF {
		w.client.GiveUp(io.EOF)
	}
}

// write writes frames. The last one may be incomplete: the next call then continues it.
func (w *WebStream) write(b []byte) error {
	if w.begun != nil {
		b = append(w.begun, b...)
		w.begun = nil
	}
	for len(b) > 0 {
		var head []byte
		if w.missing == 0 {
			if len(b) < frameHead {
				w.begun = slices.Clone(b)
				return nil
			}
			if pong := w.pong.Swap(nil); pong != nil {
				head = *pong
			}
			w.missing = w.messageSize(b)
			head = websocket.Wrap(head, len(head), w.missing, false)
		}
		n := min(len(b), w.missing)
		if err := w.writeJoined(head, b[:n]); err != nil {
			return err
		}
		w.missing -= n
		b = b[n:]
	}
	return nil
}

// messageSize returns the size of the message that begins with b's first frame. A protocol header stands alone, as the
// binding demands.
func (w *WebStream) messageSize(b []byte) int {
	if bytes.HasPrefix(b, []byte("AMQP")) {
		return frameHead
	}
	size := w.sizeOf(b)
	for size+frameHead <= len(b) {
		longer := size + w.sizeOf(b[size:])
		if longer > min(len(b), maxWebMessage) {
			break
		}
		size = longer
	}
	return size
}

func (w *WebStream) writeJoined(head, payload []byte) error {
	parts := net.Buffers{head, payload}
	if len(payload) <= maxJoined {
		parts = net.Buffers{append(head, payload...)}
	}
	_, err := parts.WriteTo(w.conn)
	return err
}

// writeClose ends the output in order, unless a message is unfinished. It is idempotent.
func (w *WebStream) writeClose() error {
	if w.closed {
		return nil
	}
	if w.missing > 0 {
		return io.ErrShortWrite
	}
	w.closed = true
	_, err := w.conn.Write(websocket.AppendClose(nil))
	return err
}
