package brokertest

import (
	"io"
	"net"
	"net/http"
	"net/url"
	"testing"

	"github.com/gobwas/ws"
)

// WebSocket is a client's WebSocket as a stream of bytes. Each Write sends one message. The broker's close is io.EOF.
type WebSocket struct {
	net.Conn
	Subprotocol string
	Sizes       []int    // of the broker's binary messages so far
	Pongs       []string // the payloads so far
	IsClosed    bool     // the broker has sent its close

	unread []byte
}

// Upgrade runs the handshake of WebSocket. The origin may be "".
func Upgrade(t testing.TB, socket net.Conn, path, origin string, subprotocols ...string) (*WebSocket, error) {
	t.Cleanup(func() { socket.Close() })
	dialer := ws.Dialer{Protocols: subprotocols}
	if origin != "" {
		dialer.Header = ws.HandshakeHeaderHTTP(http.Header{"Origin": {origin}})
	}
	_, answer, err := dialer.Upgrade(&progressConn{socket, Timeout}, &url.URL{Scheme: "ws", Host: "broker", Path: path})
	return &WebSocket{Conn: socket, Subprotocol: answer.Protocol}, err
}

// DialWeb opens a WebSocket at the path /ws.
func DialWeb(t testing.TB, address net.Addr, origin string) *WebSocket {
	t.Helper()
	socket := ValueOf[net.Conn](t)(net.Dial("tcp", address.String()))
	return ValueOf[*WebSocket](t)(Upgrade(t, socket, "/ws", origin))
}

// WriteFrame writes a frame of WebSocket.
func (w *WebSocket) WriteFrame(f ws.Frame) error {
	_, err := w.Conn.Write(ws.MustCompileFrame(ws.MaskFrame(f)))
	return err
}

func (w *WebSocket) Write(b []byte) (int, error) { return len(b), w.WriteFrame(ws.NewBinaryFrame(b)) }

func (w *WebSocket) readFrame() (f ws.Frame, err error) {
	if f.Header, err = ws.ReadHeader(w.Conn); err != nil {
		return f, err
	}
	f.Payload = make([]byte, f.Header.Length)
	_, err = io.ReadFull(w.Conn, f.Payload)
	return f, err
}

func (w *WebSocket) Read(p []byte) (int, error) {
	for len(w.unread) == 0 {
		f, err := w.readFrame()
		if err != nil {
			return 0, err
		}
		switch f.Header.OpCode {
		case ws.OpBinary:
			w.unread = f.Payload
			w.Sizes = append(w.Sizes, len(f.Payload))
		case ws.OpPong:
			w.Pongs = append(w.Pongs, string(f.Payload))
		case ws.OpClose:
			w.IsClosed = true
			return 0, io.EOF
		default:
			return 0, ws.ErrProtocolOpCodeReserved
		}
	}
	n := copy(p, w.unread)
	w.unread = w.unread[n:]
	return n, nil
}
