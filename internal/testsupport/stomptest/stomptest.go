// Package stomptest is a STOMP client that works frame by frame, over TCP, TLS or WebSocket. It shares no
// code with the broker's codec, and it neither adds nor removes escapes.
//
// Tests write a frame's head as one line, with spaces between the command and the headers:
//
//	c.Do("SEND destination:/queue/q", "a body")
//	c.Expect("MESSAGE subscription:s", "a body")
package stomptest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// ErrMalformed is returned when the broker's bytes are no frame, although the connection is intact.
var ErrMalformed = errors.New("malformed frame")

// Frame is a broker's frame. A heartbeat has the command HEARTBEAT, and a pong of WebSocket has PONG.
type Frame struct {
	Command string
	Headers []string // name:value
	Body    string
	Binary  bool // the frame came in a binary message of WebSocket
}

// Get returns the value of the first header with the given name, or "".
func (f Frame) Get(name string) string {
	for _, h := range f.Headers {
		if value, found := strings.CutPrefix(h, name+":"); found {
			return value
		}
	}
	return ""
}

func (f Frame) String() string { return fmt.Sprintf("%s %.200q %.300q", f.Command, f.Headers, f.Body) }

// Text returns the frame with the given head and body.
func Text(head string, body ...string) string {
	return strings.ReplaceAll(head, " ", "\n") + "\n\n" + strings.Join(body, "") + "\x00"
}

// Client is a connection. Its methods that return no error end the test if they fail.
type Client struct {
	T      testing.TB
	Socket net.Conn

	input *bufio.Reader
	isWeb bool
}

// New returns a client on the given socket, which is closed after the test.
func New(t testing.TB, socket net.Conn) *Client {
	t.Cleanup(func() { socket.Close() })
	c := Over(socket)
	c.T = t
	return c
}

// Over returns a client without a test. Only its methods that return an error work.
func Over(socket net.Conn) *Client { return &Client{Socket: socket, input: bufio.NewReader(socket)} }

// Dial connects without sending anything.
func Dial(t testing.TB, address string) *Client {
	t.Helper()
	socket, err := net.Dial("tcp", address)
	testsupport.Must(t, err)
	return New(t, socket)
}

// Upgrade switches to WebSocket, and returns the subprotocol that the broker has chosen.
func (c *Client) Upgrade(path string, header http.Header, subprotocols ...string) (string, error) {
	c.isWeb = true
	c.Socket.SetDeadline(time.Now().Add(wait.Patience))
	dialer := ws.Dialer{Protocols: subprotocols, Header: ws.HandshakeHeaderHTTP(header)}
	_, answer, err := dialer.Upgrade(c.Socket, &url.URL{Host: c.Socket.RemoteAddr().String(), Path: path})
	return answer.Protocol, err
}

// Login sends CONNECT for version 1.2, and expects CONNECTED. The given headers take precedence.
func (c *Client) Login(headers ...string) *Client {
	c.T.Helper()
	c.Send(strings.Join(slices.Concat([]string{"CONNECT"}, headers, []string{"accept-version:1.2"}), " "))
	c.Expect("CONNECTED")
	return c
}

// Write sends bytes as they are. Over WebSocket, they are one binary message.
func (c *Client) Write(text string) (err error) {
	c.Socket.SetWriteDeadline(time.Now().Add(wait.Patience))
	if c.isWeb {
		return c.WriteWeb(ws.NewBinaryFrame([]byte(text)))
	}
	_, err = io.WriteString(c.Socket, text)
	return err
}

// WriteWeb sends a frame of WebSocket.
func (c *Client) WriteWeb(f ws.Frame) error {
	_, err := c.Socket.Write(ws.MustCompileFrame(ws.MaskFrame(f)))
	return err
}

// Read returns the next frame. Over WebSocket, it fails unless each message holds exactly one frame, and
// it returns io.EOF only for a close in order.
func (c *Client) Read() (Frame, error) {
	c.Socket.SetReadDeadline(time.Now().Add(wait.Patience))
	if !c.isWeb {
		return readFrame(c.input)
	}
	var message ws.Frame
	var err error
	if message.Header, err = ws.ReadHeader(c.input); err == nil {
		message.Payload = make([]byte, message.Header.Length)
		_, err = io.ReadFull(c.input, message.Payload)
	}
	switch {
	case err != nil:
		return Frame{}, errors.New("no close of WebSocket: " + err.Error())
	case message.Header.OpCode == ws.OpClose:
		return Frame{}, io.EOF
	case message.Header.OpCode == ws.OpPong:
		return Frame{Command: "PONG", Body: string(message.Payload)}, nil
	}
	input := bufio.NewReaderSize(strings.NewReader(string(message.Payload)), 64)
	f, err := readFrame(input)
	if _, end := input.ReadByte(); err != nil || end == nil {
		return f, fmt.Errorf("%w: the message %.300q is not one frame", ErrMalformed, message.Payload)
	}
	f.Binary = message.Header.OpCode == ws.OpBinary
	return f, nil
}

func readFrame(input *bufio.Reader) (f Frame, err error) {
	for {
		line, err := input.ReadString('\n')
		if err != nil {
			return f, err
		}
		if line == "\n" {
			break
		}
		f.Headers = append(f.Headers, line[:len(line)-1])
	}
	if len(f.Headers) == 0 {
		return Frame{Command: "HEARTBEAT"}, nil
	}
	f.Command, f.Headers = f.Headers[0], f.Headers[1:]
	size, _ := strconv.Atoi(f.Get("content-length")) // Both brokers give the length of each body.
	rest := make([]byte, size+2)
	if _, err := io.ReadFull(input, rest); err != nil {
		return f, fmt.Errorf("the body of %v: %w", f, err)
	}
	if string(rest[size:]) != "\x00\n" {
		return f, fmt.Errorf("%w: %v ends with %q", ErrMalformed, f, rest[size:])
	}
	f.Body = string(rest[:size])
	return f, nil
}

// Send sends a frame.
func (c *Client) Send(head string, body ...string) {
	c.T.Helper()
	testsupport.Must(c.T, c.Write(Text(head, body...)))
}

// Do sends a frame, and expects its receipt next.
func (c *Client) Do(head string, body ...string) {
	c.T.Helper()
	c.Send(head+" receipt:done", body...)
	c.Expect("RECEIPT receipt-id:done")
}

// Next returns the next frame that is no heartbeat.
func (c *Client) Next() Frame {
	c.T.Helper()
	for {
		f, err := c.Read()
		testsupport.Must(c.T, err)
		if f.Command != "HEARTBEAT" {
			return f
		}
	}
}

// Expect returns the next frame. It must have the head's command and headers, and the body if one is given.
func (c *Client) Expect(head string, body ...string) Frame {
	c.T.Helper()
	f, want := c.Next(), strings.Fields(head)
	isMissing := func(header string) bool { return !slices.Contains(f.Headers, header) }
	if f.Command != want[0] || slices.ContainsFunc(want[1:], isMissing) || (len(body) > 0 && f.Body != body[0]) {
		c.T.Fatalf("got %v, want %s %.300q", f, head, body)
	}
	return f
}

// ExpectError returns the next frame, which must be an ERROR with the text in its message or its body.
func (c *Client) ExpectError(text string) Frame {
	c.T.Helper()
	f := c.Expect("ERROR")
	testsupport.ExpectText(c.T, "the ERROR", f.Get("message")+": "+f.Body, text)
	return f
}

// ExpectEnd expects the broker to close the connection in order.
func (c *Client) ExpectEnd() {
	c.T.Helper()
	if f, err := c.Read(); err != io.EOF {
		c.T.Fatalf("got %v and the error %v, want the end of the connection", f, err)
	}
	c.Socket.Close()
}

// ExpectSilence checks that the connection is open, and that the broker has sent nothing more so far.
func (c *Client) ExpectSilence() {
	c.T.Helper()
	c.Send("BEGIN transaction:silence")
	c.Do("ABORT transaction:silence")
}
