package brokertest

import (
	"errors"
	"io"
	"maps"
	"net"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Raw is an AMQP client that works frame by frame. It lets a test send frames that no client
// library would, and check the exact order of the replies.
type Raw struct {
	T      testing.TB
	Socket *progressConn
	Reader *amqp.Reader
}

// DialRaw connects without sending anything.
func DialRaw(t testing.TB, address string) *Raw {
	t.Helper()
	socket, err := net.Dial("tcp", address)
	Must(t, err)
	return NewRaw(t, socket)
}

// NewRaw returns a client that uses the given socket. The socket is closed after the test.
func NewRaw(t testing.TB, socket net.Conn) *Raw {
	t.Cleanup(func() { socket.Close() })
	patient := &progressConn{socket, Timeout}
	return &Raw{t, patient, amqp.NewReader(patient, 0)}
}

// RawOptions are a client's handshake parameters. Zero values mean the defaults.
type RawOptions struct {
	User, Password, Vhost string
	Mechanism, Response   string
	Product               string
	Capabilities          amqp.Table
	ChannelMax            uint16
	FrameMax              uint32
	Heartbeat             uint16
}

// Login performs the handshake up to and including connection.start-ok.
func (c *Raw) Login(o RawOptions) {
	c.T.Helper()
	c.Write([]byte(amqp.ProtocolHeader))
	Receive[*amqp.ConnectionStart](c, 0)
	if o.User == "" {
		o.User, o.Password = "guest", "guest"
	}
	if o.Mechanism == "" {
		o.Mechanism, o.Response = "PLAIN", "\x00"+o.User+"\x00"+o.Password
	}
	properties := amqp.Table{"capabilities": o.Capabilities}
	if o.Product != "" {
		properties["product"] = o.Product
	}
	c.Send(0, &amqp.ConnectionStartOk{
		ClientProperties: properties,
		Mechanism:        o.Mechanism, Response: o.Response, Locale: "en_US",
	})
}

// OpenRaw returns a client with an open connection. The client announces all capabilities unless
// o.Capabilities is set.
func OpenRaw(t testing.TB, address string, o RawOptions) *Raw {
	t.Helper()
	c := DialRaw(t, address)
	c.Open(o)
	return c
}

// Open goes through the whole handshake.
func (c *Raw) Open(o RawOptions) {
	c.T.Helper()
	if o.Capabilities == nil {
		o.Capabilities = amqp.Table{
			"consumer_cancel_notify": true, "connection.blocked": true, "authentication_failure_close": true,
		}
	}
	c.Login(o)
	tune := Receive[*amqp.ConnectionTune](c, 0)
	ok := &amqp.ConnectionTuneOk{ChannelMax: o.ChannelMax, FrameMax: o.FrameMax, Heartbeat: o.Heartbeat}
	if ok.ChannelMax == 0 {
		ok.ChannelMax = tune.ChannelMax
	}
	if ok.FrameMax == 0 {
		ok.FrameMax = tune.FrameMax
	}
	c.Send(0, ok)
	if o.Vhost == "" {
		o.Vhost = "/"
	}
	c.Send(0, &amqp.ConnectionOpen{VirtualHost: o.Vhost})
	Receive[*amqp.ConnectionOpenOk](c, 0)
}

// OpenChannelRaw returns a client with channel 1 open.
func OpenChannelRaw(t testing.TB, address string) *Raw {
	t.Helper()
	c := OpenRaw(t, address, RawOptions{})
	c.OpenChannel(1)
	return c
}

// OpenChannel opens a channel.
func (c *Raw) OpenChannel(channel uint16) {
	c.T.Helper()
	c.Send(channel, &amqp.ChannelOpen{})
	Receive[*amqp.ChannelOpenOk](c, channel)
}

// Write sends bytes as they are.
func (c *Raw) Write(b []byte) {
	c.T.Helper()
	if _, err := c.Socket.Write(b); err != nil {
		c.T.Fatal(err)
	}
}

// Send sends methods on a channel without waiting for an answer.
func (c *Raw) Send(channel uint16, methods ...amqp.Method) {
	c.T.Helper()
	var b []byte
	for _, m := range methods {
		b = amqp.AppendMethod(b, channel, m)
	}
	c.Write(b)
}

// Publish sends a message on channel 1.
func (c *Raw) Publish(exchange, key, body string, change ...func(*amqp.BasicPublish, *amqp.Properties)) {
	c.T.Helper()
	m, p := &amqp.BasicPublish{Exchange: exchange, RoutingKey: key}, &amqp.Properties{}
	for _, f := range change {
		f(m, p)
	}
	b := amqp.AppendMethod(nil, 1, m)
	c.Write(amqp.AppendContent(b, 1, 4096, p.Append(nil), []byte(body)))
}

// Mandatory sets a publish's mandatory flag.
func Mandatory(m *amqp.BasicPublish, _ *amqp.Properties) { m.Mandatory = true }

// Frame returns the next frame that is not a heartbeat.
func (c *Raw) Frame() amqp.Frame {
	c.T.Helper()
	for {
		f, err := c.Reader.Next()
		if err != nil {
			c.T.Fatalf("reading the next frame: %v", err)
		}
		if f.Type != amqp.FrameHeartbeat {
			return f
		}
	}
}

// Method returns the next frame, which must be a method.
func (c *Raw) Method() (uint16, amqp.Method) {
	c.T.Helper()
	f := c.Frame()
	if f.Type != amqp.FrameMethod {
		c.T.Fatalf("got a frame of type %d, want a method", f.Type)
	}
	m, err := amqp.ParseMethod(f.Payload)
	Must(c.T, err)
	return f.Channel, m
}

// Receive returns the next frame, which must be the method M on the channel.
func Receive[M amqp.Method](c *Raw, channel uint16) M {
	c.T.Helper()
	on, m := c.Method()
	want, ok := m.(M)
	if !ok || on != channel {
		if id := m.ID(); id == amqp.IDBasicDeliver || id == amqp.IDBasicGetOk {
			c.T.Error(BrokenPromise + "an unexpected message arrived")
		}
		c.T.Fatalf("on channel %d got %T %+v, want %v on channel %d", on, m, m, reflect.TypeFor[M](), channel)
	}
	return want
}

// Call sends a method on channel 1 and returns its answer.
func Call[M amqp.Method](c *Raw, m amqp.Method) M {
	c.T.Helper()
	c.Send(1, m)
	return Receive[M](c, 1)
}

// Content returns the content that comes next on channel 1.
func (c *Raw) Content() (amqp.Properties, string) {
	c.T.Helper()
	f := c.Frame()
	if f.Type != amqp.FrameHeader {
		c.T.Fatalf("got a frame of type %d, want a content header", f.Type)
	}
	_, size, raw, err := amqp.ParseHeader(f.Payload)
	Must(c.T, err)
	var p amqp.Properties
	Must(c.T, p.Parse(raw))
	var body []byte
	for uint64(len(body)) < size {
		f := c.Frame()
		if f.Type != amqp.FrameBody {
			c.T.Fatalf("got a frame of type %d, want a body", f.Type)
		}
		body = append(body, f.Payload...)
	}
	return p, string(body)
}

// Delivery returns the basic.deliver that comes next, with its body.
func (c *Raw) Delivery() (*amqp.BasicDeliver, string) {
	c.T.Helper()
	arrived := false
	defer c.markIfMissing(&arrived)
	d := Receive[*amqp.BasicDeliver](c, 1)
	_, body := c.Content()
	arrived = true
	return d, body
}

// Get fetches a message with basic.get, and fails the test if the queue is empty.
func (c *Raw) Get(queue string) (*amqp.BasicGetOk, amqp.Properties, string) {
	c.T.Helper()
	arrived := false
	defer c.markIfMissing(&arrived)
	ok := Call[*amqp.BasicGetOk](c, &amqp.BasicGet{Queue: queue})
	p, body := c.Content()
	arrived = true
	return ok, p, body
}

// ExpectSilence checks that no frame is pending. It sends a harmless method, and expects the answer
// to be the next frame on channel 1.
func (c *Raw) ExpectSilence() {
	c.T.Helper()
	Call[*amqp.ChannelFlowOk](c, &amqp.ChannelFlow{Active: true})
}

// ExpectChannelError expects channel.close with the given code and text, and answers it.
func (c *Raw) ExpectChannelError(code uint16, text string) {
	c.T.Helper()
	m := Receive[*amqp.ChannelClose](c, 1)
	if m.ReplyCode != code || m.ReplyText != text {
		c.T.Fatalf("channel closed with %d %q, want %d %q", m.ReplyCode, m.ReplyText, code, text)
	}
	c.Send(1, &amqp.ChannelCloseOk{})
}

// ExpectConnectionError expects connection.close with the given code and text, answers it, and
// expects the broker to close the socket.
func (c *Raw) ExpectConnectionError(code uint16, text string) {
	c.T.Helper()
	m := Receive[*amqp.ConnectionClose](c, 0)
	if m.ReplyCode != code || m.ReplyText != text {
		c.T.Fatalf("connection closed with %d %q, want %d %q", m.ReplyCode, m.ReplyText, code, text)
	}
	c.Send(0, &amqp.ConnectionCloseOk{})
	c.ExpectEnd()
}

// ExpectEnd expects the broker to close the socket.
func (c *Raw) ExpectEnd() {
	c.T.Helper()
	for {
		f, err := c.Reader.Next()
		switch {
		case err == nil && f.Type == amqp.FrameHeartbeat:
		case err == nil:
			c.T.Fatalf("got a frame of type %d on channel %d, want the socket closed", f.Type, f.Channel)
		case errors.Is(err, io.EOF):
			return
		default:
			var network net.Error
			if errors.As(err, &network) && network.Timeout() {
				c.T.Fatal("the socket is still open, want it closed")
			}
			return
		}
	}
}

// Declare declares a queue, which is exclusive by default.
func (c *Raw) Declare(queue string, change ...func(*amqp.QueueDeclare)) {
	c.T.Helper()
	m := &amqp.QueueDeclare{Queue: queue, Exclusive: true}
	for _, f := range change {
		f(m)
	}
	Call[*amqp.QueueDeclareOk](c, m)
}

// DurableQueue makes a declared queue durable, and therefore replicated.
func DurableQueue(m *amqp.QueueDeclare) { m.Exclusive, m.Durable = false, true }

// progressConn is a connection that times out when it makes no progress for the duration in its
// field Timeout. An overall deadline would expire too early on a busy machine.
type progressConn struct {
	net.Conn
	Timeout time.Duration // 0 means no timeout
}

// progressPiece is the size of one write. Any machine can transfer that many bytes in a second.
const progressPiece = 64 << 10

func (c *progressConn) Read(b []byte) (int, error) {
	if c.Timeout > 0 {
		_ = c.SetReadDeadline(time.Now().Add(c.Timeout))
	}
	return c.Conn.Read(b)
}

func (c *progressConn) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		if c.Timeout > 0 {
			_ = c.SetWriteDeadline(time.Now().Add(c.Timeout))
		}
		var wrote int
		wrote, err = c.Conn.Write(b[n:min(n+progressPiece, len(b))])
		n += wrote
	}
	return n, err
}

// ExpectAck expects a basic.ack that confirms only the publish with the given tag.
func (c *Raw) ExpectAck(tag uint64) {
	c.T.Helper()
	if m := Receive[*amqp.BasicAck](c, 1); m.DeliveryTag != tag || m.Multiple {
		c.T.Fatalf("got %+v, want an ack of tag %d alone", m, tag)
	}
}

// ExpectAcks receives the confirms for an inclusive range of tags. One ack may cover several tags.
// Confirms for different queues may arrive in any order.
func (c *Raw) ExpectAcks(first, last uint64) {
	c.T.Helper()
	waiting := make(map[uint64]bool)
	for tag := first; tag <= last; tag++ {
		waiting[tag] = true
	}
	for len(waiting) > 0 {
		m := Receive[*amqp.BasicAck](c, 1)
		if !waiting[m.DeliveryTag] {
			c.T.Fatalf("got %+v, want acks of %v", m, slices.Sorted(maps.Keys(waiting)))
		}
		maps.DeleteFunc(waiting, func(tag uint64, _ bool) bool {
			return tag == m.DeliveryTag || (m.Multiple && tag < m.DeliveryTag)
		})
	}
}

// Drain gets all messages of a queue.
func (c *Raw) Drain(queue string) (bodies []string) {
	c.T.Helper()
	for {
		c.Send(1, &amqp.BasicGet{Queue: queue, NoAck: true})
		switch _, m := c.Method(); m.(type) {
		case *amqp.BasicGetOk:
			_, body := c.Content()
			bodies = append(bodies, body)
		case *amqp.BasicGetEmpty:
			return bodies
		default:
			c.T.Fatalf("got %T, want get-ok or get-empty", m)
		}
	}
}

// ExpectQueue empties a queue and expects exactly these bodies. For a long backlog it uses a
// consumer, because each basic.get would cost a round trip through the cluster.
func (c *Raw) ExpectQueue(queue string, want ...string) {
	c.T.Helper()
	var got []string
	if ready := Call[*amqp.QueueDeclareOk](c, &amqp.QueueDeclare{Queue: queue, Passive: true}).MessageCount; ready > 50 {
		consumer := Call[*amqp.BasicConsumeOk](c, &amqp.BasicConsume{Queue: queue, NoAck: true})
		for range ready {
			_, body := c.Delivery()
			got = append(got, body)
		}
		Call[*amqp.BasicCancelOk](c, &amqp.BasicCancel{ConsumerTag: consumer.ConsumerTag})
	}
	ExpectMessages(c.T, queue, append(got, c.Drain(queue)...), want)
}

// markIfMissing reports a failure with the prefix BrokenPromise if the test ends before an expected
// message has arrived.
func (c *Raw) markIfMissing(arrived *bool) {
	if !*arrived {
		c.T.Error(BrokenPromise + "an expected message did not arrive")
	}
}
