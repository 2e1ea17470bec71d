package brokertest

import (
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// RawFrame encodes a frame, valid or not.
func RawFrame(kind byte, channel uint16, payload []byte, end byte) []byte {
	b := binary.BigEndian.AppendUint16([]byte{kind}, channel)
	b = binary.BigEndian.AppendUint32(b, uint32(len(payload)))
	return append(append(b, payload...), end)
}

// ReplyTo is the pseudo-queue that requesters consume from and set as their reply_to.
const ReplyTo = "amq.rabbitmq.reply-to"

// WantsReply turns a publish into a request that uses direct reply-to.
func WantsReply(_ *amqp.BasicPublish, p *amqp.Properties) { p.ReplyTo = ReplyTo }

// Requester returns a client that consumes direct replies on channel 1.
func Requester(t testing.TB, address string) *Raw {
	t.Helper()
	c := OpenChannelRaw(t, address)
	if ok := Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: ReplyTo, ConsumerTag: "answers", NoAck: true}); ok.ConsumerTag != "answers" {
		t.Fatalf("consume-ok is %+v, want the consumer tag \"answers\"", ok)
	}
	return c
}

// ExpectRequest receives a request and returns its reply_to.
func ExpectRequest(c *Raw, body string) string {
	c.T.Helper()
	Receive[*amqp.BasicDeliver](c, 1)
	p, got := c.Content()
	if got != body || !strings.HasPrefix(p.ReplyTo, ReplyTo+".") || len(p.ReplyTo) != len(ReplyTo+".")+22 {
		c.T.Fatalf("the request is %q with reply_to %q, want %q with a generated name", got, p.ReplyTo, body)
	}
	return p.ReplyTo
}

// ExpectReply checks the next reply that c receives. c must have been created by Requester.
func ExpectReply(c *Raw, body, name string) {
	c.T.Helper()
	if d, got := c.Delivery(); got != body || d.ConsumerTag != "answers" || d.RoutingKey != name || d.Exchange != "" || d.Redelivered {
		c.T.Fatalf("the reply is %q in %+v, want %q routed to %s", got, d, body, name)
	}
}

// PublishFrames returns the frames for the given number of publishes to a queue, on channel 1.
func PublishFrames(count int, queue, body string) (frames []byte) {
	for range count {
		frames = amqp.AppendMethod(frames, 1, &amqp.BasicPublish{RoutingKey: queue})
		frames = amqp.AppendContent(frames, 1, 4096, []byte{0, 0}, []byte(body))
	}
	return frames
}

// ManyPublishes returns more publish frames than fit in one read, so some bytes are still unread
// when the broker stops reading.
func ManyPublishes() []byte { return PublishFrames(1000, "q", strings.Repeat("x", 1000)) }

// ExpectEOF checks that the stream ends cleanly, without a TCP reset.
func ExpectEOF(c *Raw) {
	c.T.Helper()
	if f, err := c.Reader.Next(); !errors.Is(err, io.EOF) {
		c.T.Fatalf("got frame %+v and error %v, want the end of the stream", f, err)
	}
}

// AckQuorum returns an option that declares a queue as durable and sets its ack quorum.
func AckQuorum(q any) func(*amqp.QueueDeclare) {
	return func(m *amqp.QueueDeclare) {
		DurableQueue(m)
		m.Arguments = amqp.Table{queueargs.AckQuorumKey: q}
	}
}

// AtLeast returns an option that sets the minimum ack quorum of a publish.
func AtLeast(q any) func(*amqp.BasicPublish, *amqp.Properties) {
	return func(_ *amqp.BasicPublish, p *amqp.Properties) { p.Headers = amqp.Table{queueargs.AckQuorumKey: q} }
}

// Confirming returns a client with channel 1 in confirm mode.
func Confirming(t testing.TB, address string) *Raw {
	t.Helper()
	c := OpenChannelRaw(t, address)
	c.Socket.Timeout = 3 * Timeout // Allow time for an election.
	Call[*amqp.ConfirmSelectOk](c, &amqp.ConfirmSelect{})
	return c
}

// AsUser opens a connection as the given user. The password equals the user name.
func AsUser(t testing.TB, address, user, vhost string) *Raw {
	t.Helper()
	c := OpenRaw(t, address, RawOptions{User: user, Password: user, Vhost: vhost})
	c.OpenChannel(1)
	return c
}

// ExpectVhostRefused checks that a user cannot open a vhost. The password equals the user name.
func ExpectVhostRefused(t testing.TB, address, user, vhost, text string) {
	t.Helper()
	c := DialRaw(t, address)
	c.Login(RawOptions{User: user, Password: user})
	m := Receive[*amqp.ConnectionTune](c, 0)
	c.Send(0, &amqp.ConnectionTuneOk{ChannelMax: m.ChannelMax, FrameMax: m.FrameMax}, &amqp.ConnectionOpen{VirtualHost: vhost})
	c.ExpectConnectionError(530, text)
}
