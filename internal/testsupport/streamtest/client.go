// Package streamtest is a client of the stream protocol that works frame by frame. It uses the broker's
// codec, so only the suites of other clients can find a mistake in the format.
package streamtest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// Client is a connection. Its methods end the test if they fail.
type Client struct {
	T      testing.TB
	Socket net.Conn
	early  []proto.Frame // frames that have arrived while the test waited for others
}

// Dial connects without a handshake.
func Dial(t testing.TB, address string) *Client {
	t.Helper()
	socket, err := net.Dial("tcp", address)
	testsupport.Must(t, err)
	t.Cleanup(func() { socket.Close() })
	return &Client{T: t, Socket: socket}
}

// Words takes words of the form key=value.
func Words(words string) map[string]string {
	m := map[string]string{}
	for word := range strings.FieldsSeq(words) {
		key, value, _ := strings.Cut(word, "=")
		m[key] = value
	}
	return m
}

// Plain returns a secret for the mechanism PLAIN.
func Plain(user, password string) []byte { return []byte("\x00" + user + "\x00" + password) }

// Login runs the handshake up to Open.
func (c *Client) Login(mechanism string, secret []byte, heartbeat uint32) *Client {
	c.T.Helper()
	c.Call(proto.OK, proto.PeerProperties, Words("connection_name=test"))
	c.Call(proto.OK, proto.SASLAuthenticate, mechanism, secret)
	c.Expect(proto.Tune)
	c.Send(proto.Tune, uint32(0), heartbeat)
	return c
}

// Open connects to the vhost / without heartbeats.
func Open(t testing.TB, address, user, password string) *Client {
	t.Helper()
	c := Dial(t, address).Login("PLAIN", Plain(user, password), 0)
	c.Call(proto.OK, proto.Open, "/")
	return c
}

func (c *Client) Write(b []byte) {
	c.T.Helper()
	_, err := c.Socket.Write(b)
	testsupport.Must(c.T, err)
}

func (c *Client) Send(key proto.Key, fields ...any) {
	c.T.Helper()
	c.Write(proto.AppendFrame(nil, key, fields...))
}

func (c *Client) read() (proto.Frame, error) {
	c.Socket.SetReadDeadline(time.Now().Add(wait.Patience))
	b := make([]byte, 4)
	if _, err := io.ReadFull(c.Socket, b); err != nil {
		return proto.Frame{}, err
	}
	b = append(b, make([]byte, binary.BigEndian.Uint32(b))...)
	_, err := io.ReadFull(c.Socket, b[4:])
	f, _, bad := proto.Cut(b, len(b))
	return f, errors.Join(err, bad)
}

// Expect waits for the next frame with the given key, and scans its fields.
func (c *Client) Expect(key proto.Key, into ...any) proto.Frame {
	c.T.Helper()
	for {
		if i := slices.IndexFunc(c.early, func(f proto.Frame) bool { return f.Key == key }); i >= 0 {
			f := c.early[i]
			c.early = slices.Delete(c.early, i, i+1)
			testsupport.Must(c.T, proto.Scan(f.Fields, into...))
			return f
		}
		f, err := c.read()
		if err != nil {
			c.T.Fatalf("got %v after the frames %.200x, want the command %#x", err, c.early, key)
		}
		c.early = append(c.early, f)
	}
}

// HasArrived reports whether a frame with the key has preceded one that the test has expected.
func (c *Client) HasArrived(key proto.Key) bool {
	return slices.ContainsFunc(c.early, func(f proto.Frame) bool { return f.Key == key })
}

// ExpectFields is like Expect, but compares the fields.
func (c *Client) ExpectFields(key proto.Key, want ...any) {
	c.T.Helper()
	if got := c.Expect(key).Fields; !slices.Equal(got, proto.Append(nil, want...)) {
		c.T.Fatalf("the command %#x has the fields %q, want %v", key, got, want)
	}
}

// Call sends a request, expects an answer with the given code, and returns the answer's further fields.
func (c *Client) Call(want proto.Code, key proto.Key, fields ...any) (rest proto.Raw) {
	c.T.Helper()
	c.Send(key, append([]any{uint32(7)}, fields...)...)
	var correlation uint32
	var got proto.Code
	c.Expect(key|proto.Response, &correlation, &got, &rest)
	if got != want || correlation != 7 {
		c.T.Fatalf("the command %#x with %.300v got %v for the request %d, want %v for 7", key, fields, got, correlation, want)
	}
	return rest
}

// ExpectSilence fails if a frame has arrived that the test has not expected. It first waits twice for the
// leader of a stream, so that the brokers have had time for such a frame.
func (c *Client) ExpectSilence(stream string) {
	c.T.Helper()
	c.Call(proto.OK, proto.Stats, stream)
	c.Call(proto.OK, proto.Stats, stream)
	// The broker sends heartbeats whenever a request has waited long, also if the client wants none.
	c.early = slices.DeleteFunc(c.early, func(f proto.Frame) bool { return f.Key == proto.Heartbeat })
	if len(c.early) > 0 {
		c.T.Fatalf("got the frames %.200x, want none", c.early)
	}
}

// ExpectEnd waits until the broker closes the socket. Only heartbeats may come first.
func (c *Client) ExpectEnd() {
	c.T.Helper()
	f, err := c.read()
	for err == nil && f.Key == proto.Heartbeat {
		f, err = c.read()
	}
	if !errors.Is(err, io.EOF) {
		c.T.Fatalf("got the frame %.200x and the error %v, want the end of the connection", f, err)
	}
}

// Message returns a message of AMQP 1.0 with the given body.
func Message(body string) []byte { return proto.Append([]byte("\x00\x53\x75\xb0"), []byte(body)) }

// SendWords sends one frame with a message for each word. The messages' ids begin at first.
func (c *Client) SendWords(publisher uint8, first uint64, words string) (ids []any) {
	c.T.Helper()
	var entries proto.Raw
	for i, word := range strings.Fields(words) {
		ids, entries = append(ids, first+uint64(i)), proto.Append(entries, first+uint64(i), Message(word))
	}
	c.Send(proto.Publish, publisher, len(ids), entries)
	return ids
}

// Publish is like SendWords, and waits for the confirms.
func (c *Client) Publish(publisher uint8, first uint64, words string) {
	c.T.Helper()
	ids := c.SendWords(publisher, first, words)
	c.ExpectFields(proto.PublishConfirm, append([]any{publisher, len(ids)}, ids...)...)
}

// ExpectChunk expects a delivery of version 1. Its messages come from Message, and are written as "0:a 1:b".
func (c *Client) ExpectChunk(subscription uint8, want string) {
	c.T.Helper()
	var id uint8
	var offset uint64
	var sum uint32
	var data proto.Raw
	skip := new(uint64)
	c.Expect(proto.Deliver, &id, skip, skip, skip, &offset, &sum, new(uint32), skip, &data)
	if sum != crc32.ChecksumIEEE(data) {
		c.T.Fatal("a chunk's checksum is wrong")
	}
	var words []string
	for ; len(data) > 0; offset++ {
		var message []byte
		testsupport.Must(c.T, proto.Scan(data, &message, &data))
		words = append(words, fmt.Sprintf("%d:%s", offset, message[len(Message("")):]))
	}
	if got := strings.Join(words, " "); id != subscription || got != want {
		c.T.Fatalf("subscription %d got %.200q, want %d to get %.200q", id, got, subscription, want)
	}
}

// ExpectUpdate expects a ConsumerUpdate, and returns a function that answers it.
func (c *Client) ExpectUpdate(subscription uint8, active bool) (answer func(proto.Offset)) {
	c.T.Helper()
	var correlation uint32
	var id, flag uint8
	c.Expect(proto.ConsumerUpdate, &correlation, &id, &flag)
	if id != subscription || (flag == 1) != active {
		c.T.Fatalf("subscription %d got the update %d, want %d to get %v", id, flag, subscription, active)
	}
	return func(at proto.Offset) { c.Send(proto.ConsumerUpdate|proto.Response, correlation, proto.OK, at) }
}

// Subscribe subscribes with 100 credits. The properties are in the form of Words.
func (c *Client) Subscribe(id uint8, stream string, at proto.Offset, properties string) {
	c.T.Helper()
	c.Call(proto.OK, proto.Subscribe, id, stream, at, uint16(100), Words(properties))
}

// At returns the place of a message.
func At(offset uint64) proto.Offset { return proto.Offset{Kind: proto.AtOffset, Value: offset} }
