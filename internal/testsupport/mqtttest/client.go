package mqtttest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Client is one connection. Its methods that return no error end the test if they fail.
type Client struct {
	T       testing.TB
	Socket  net.Conn
	Version uint64 // see Packet.Encode

	input *bufio.Reader
}

// New returns a client on the given socket, which is closed after the test.
func New(t testing.TB, socket net.Conn, version uint64) *Client {
	t.Cleanup(func() { socket.Close() })
	return &Client{T: t, Socket: socket, Version: version, input: bufio.NewReader(socket)}
}

// Dial connects without sending anything.
func Dial(t testing.TB, address string, version uint64) *Client {
	t.Helper()
	socket, err := net.Dial("tcp", address)
	testsupport.Must(t, err)
	return New(t, socket, version)
}

// Upgrade switches to WebSocket. From then on, each write to the socket is one message.
func (c *Client) Upgrade(path string) *Client {
	c.T.Helper()
	c.Socket.SetDeadline(time.Now().Add(wait.Patience))
	upgraded, err := Upgrade(c.Socket, path)
	testsupport.Must(c.T, err)
	return New(c.T, upgraded, c.Version)
}

// Upgrade switches a socket to WebSocket. Each write to the result is one message.
func Upgrade(socket net.Conn, path string) (net.Conn, error) {
	_, answer, err := ws.Dialer{Protocols: []string{"mqtt"}}.Upgrade(socket, &url.URL{Host: socket.RemoteAddr().String(), Path: path})
	if err != nil {
		return nil, err
	}
	if answer.Protocol != "mqtt" {
		return nil, fmt.Errorf("%w: got the subprotocol %q, want mqtt", ErrMalformed, answer.Protocol)
	}
	return &webSocket{Conn: socket}, nil
}

type webSocket struct {
	net.Conn
	unread []byte
}

func (w *webSocket) Write(b []byte) (int, error) {
	_, err := w.Conn.Write(ws.MustCompileFrame(ws.MaskFrame(ws.NewBinaryFrame(b))))
	return len(b), err
}

// Read returns io.EOF only for a close in order.
func (w *webSocket) Read(b []byte) (int, error) {
	if len(w.unread) == 0 {
		h, err := ws.ReadHeader(w.Conn)
		if err == nil {
			w.unread = make([]byte, h.Length)
			_, err = io.ReadFull(w.Conn, w.unread)
		}
		if err != nil || h.OpCode != ws.OpBinary {
			w.unread = nil
			if err == nil && h.OpCode == ws.OpClose {
				return 0, io.EOF
			}
			return 0, fmt.Errorf("got the opcode %d and the error %v, want a binary message", h.OpCode, err)
		}
	}
	n := copy(b, w.unread)
	w.unread = w.unread[n:]
	return n, nil
}

// CloseWeb sends the close of a WebSocket, and leaves the socket open, as a browser does. REQUIRES: Upgrade made c.
func (c *Client) CloseWeb() {
	c.T.Helper()
	_, err := c.Socket.(*webSocket).Conn.Write(ws.MustCompileFrame(ws.MaskFrame(ws.NewCloseFrame(nil))))
	testsupport.Must(c.T, err)
}

// Send sends packets in one write.
func (c *Client) Send(packets ...string) {
	c.T.Helper()
	var all []byte
	for _, p := range packets {
		all = append(all, Parse(p).Encode(c.Version)...)
	}
	c.Socket.SetWriteDeadline(time.Now().Add(wait.Patience))
	_, err := c.Socket.Write(all)
	testsupport.Must(c.T, err)
}

// Read returns the next packet. It skips PINGRESP, which a waiting broker sends without a request.
func (c *Client) Read(patience time.Duration) (Packet, error) {
	c.Socket.SetReadDeadline(time.Now().Add(patience))
	for {
		if p, err := Read(c.input, c.Version); err != nil || p.Kind() != "PINGRESP" {
			return p, err
		}
	}
}

// Expect returns the next packet, which must have the given kind and fields.
func (c *Client) Expect(text string) Packet {
	c.T.Helper()
	p, err := c.Read(wait.Patience)
	if err != nil || !p.Matches(text) {
		c.T.Fatalf("got %v and the error %v, want %.300s", p, err, text)
	}
	return p
}

// Connect sends CONNECT with the given fields. It expects a successful CONNACK, with any further fields.
func (c *Client) Connect(fields string, want ...string) *Client {
	c.T.Helper()
	c.Send("CONNECT " + fields)
	c.Expect("CONNACK reason=0x0 " + strings.Join(want, " "))
	return c
}

// Subscribe subscribes to filters of the form FILTER:OPTIONS, and expects no refusal.
func (c *Client) Subscribe(filters ...string) *Client {
	c.T.Helper()
	c.Send("SUBSCRIBE id=999 filter=" + strings.Join(filters, " filter="))
	if p := c.Expect("SUBACK id=999"); strings.Trim(p.Get("results"), "012") != "" {
		c.T.Fatalf("got %v, want no refusal", p)
	}
	return c
}

// Publish sends a PUBLISH with the given fields, and finishes its exchange. No message may arrive meanwhile.
func (c *Client) Publish(fields string) {
	c.T.Helper()
	c.Send("PUBLISH id=999 " + fields)
	switch Parse(fields).Number("qos") {
	case 1:
		if p := c.Expect("PUBACK id=999"); p.Number("reason") >= 0x80 {
			c.T.Fatalf("got %v, want no refusal", p)
		}
	case 2:
		c.Expect("PUBREC id=999")
		c.Send("PUBREL id=999")
		c.Expect("PUBCOMP id=999 reason=0x0")
	}
}

// Receive expects a PUBLISH with the given fields, and finishes its exchange. With QoS 2, no other message
// may arrive meanwhile.
func (c *Client) Receive(fields string) Packet {
	c.T.Helper()
	p := c.Expect("PUBLISH " + fields)
	id := " id=" + p.Get("id")
	switch p.Number("qos") {
	case 1:
		c.Send("PUBACK" + id)
	case 2:
		c.Send("PUBREC" + id)
		c.Expect("PUBREL" + id)
		c.Send("PUBCOMP" + id)
	}
	return p
}

// Sync returns when the broker has handled all earlier packets. No other packet may arrive meanwhile.
func (c *Client) Sync() {
	c.T.Helper()
	c.Send("UNSUBSCRIBE id=999 filter=unused")
	c.Expect("UNSUBACK id=999")
}

// ExpectSilence checks that the connection stays open for a moment, and that nothing arrives.
func (c *Client) ExpectSilence() {
	c.T.Helper()
	if p, err := c.Read(100 * time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		c.T.Fatalf("got %v and the error %v, want silence", p, err)
	}
}

// ExpectClosed expects a DISCONNECT with the given reason if the version has one, and then the end.
func (c *Client) ExpectClosed(reason string) {
	c.T.Helper()
	if c.Version == 5 {
		c.Expect("DISCONNECT reason=" + reason)
	}
	c.ExpectEnd()
}

// ExpectEnd expects the broker to close the connection in order.
func (c *Client) ExpectEnd() {
	c.T.Helper()
	if p, err := c.Read(wait.Patience); err != io.EOF {
		c.T.Fatalf("got %v and the error %v, want the end of the connection", p, err)
	}
	c.Socket.Close()
}

// Disconnect ends the connection in order.
func (c *Client) Disconnect() {
	c.T.Helper()
	c.Send("DISCONNECT")
	c.ExpectEnd()
}
