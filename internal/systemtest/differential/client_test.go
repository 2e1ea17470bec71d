package differential

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const frameMax = 8192 // the least that RabbitMQ accepts

// received is a method from the broker, with its content if it has any.
type received struct {
	channel    uint16
	method     amqp.Method
	properties amqp.Properties
	body       []byte
}

// client is a connection that reads only while it waits for an answer. A client library would hide
// frames, and the types of headers.
type client struct {
	t      testing.TB
	broker string // its name
	socket net.Conn
	frames *amqp.Reader
	// seen holds the methods that are not compared yet.
	seen []received
	// isOpen has the channels that the broker has not closed.
	isOpen map[uint16]bool
}

func connect(t testing.TB, b *server, vhost string) *client {
	t.Helper()
	socket, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", b.Config.AMQPPort))
	testsupport.Must(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	c := &client{t: t, broker: b.Program.Name(), socket: socket, frames: amqp.NewReader(socket, frameMax), isOpen: map[uint16]bool{}}
	c.write([]byte(amqp.ProtocolHeader))
	c.read()
	capabilities := amqp.Table{"consumer_cancel_notify": true, "connection.blocked": true, "basic.nack": true, "publisher_confirms": true}
	c.send(0, &amqp.ConnectionStartOk{
		ClientProperties: amqp.Table{"capabilities": capabilities}, Mechanism: "PLAIN", Response: "\x00guest\x00guest", Locale: "en_US",
	})
	c.read()
	c.send(0, &amqp.ConnectionTuneOk{ChannelMax: 100, FrameMax: frameMax})
	c.ask(0, &amqp.ConnectionOpen{VirtualHost: vhost})
	return c
}

func (c *client) write(frames []byte) {
	_, err := c.socket.Write(frames)
	c.must(err)
}

func (c *client) must(err error) {
	if err != nil {
		c.t.Fatalf("%s: %v", c.broker, err)
	}
}

func (c *client) send(channel uint16, m amqp.Method) { c.write(amqp.AppendMethod(nil, channel, m)) }

func (c *client) publish(channel uint16, m message) {
	frames := amqp.AppendMethod(nil, channel, &m.BasicPublish)
	c.write(amqp.AppendContent(frames, channel, frameMax, m.properties.Append(nil), m.body))
}

func (c *client) nextFrame() amqp.Frame {
	c.must(c.socket.SetReadDeadline(time.Now().Add(*patience)))
	frame, err := c.frames.Next()
	for err == nil && frame.Type == amqp.FrameHeartbeat {
		frame, err = c.frames.Next()
	}
	c.must(err)
	frame.Payload = append([]byte(nil), frame.Payload...) // The reader reuses its buffer.
	return frame
}

// read returns the next method, and answers it if it closes a channel.
func (c *client) read() received {
	frame := c.nextFrame()
	method, err := amqp.ParseMethod(frame.Payload)
	c.must(err)
	r := received{channel: frame.Channel, method: method}
	switch m := method.(type) {
	case *amqp.ConnectionClose:
		c.t.Fatalf("%s closes the connection: %s", c.broker, m.ReplyText)
	case *amqp.ChannelClose:
		c.send(r.channel, &amqp.ChannelCloseOk{})
		c.isOpen[r.channel] = false
	case *amqp.ChannelCloseOk:
		c.isOpen[r.channel] = false
	case *amqp.ChannelOpenOk:
		c.isOpen[r.channel] = true
	}
	if method.ID().HasContent() {
		c.readContent(&r)
	}
	return r
}

func (c *client) readContent(r *received) {
	_, size, properties, err := amqp.ParseHeader(c.nextFrame().Payload)
	c.must(err)
	c.must(r.properties.Parse(properties))
	for uint64(len(r.body)) < size {
		r.body = append(r.body, c.nextFrame().Payload...)
	}
}

// await returns the next answer on a channel. It records all other methods.
func (c *client) await(channel uint16) received {
	for {
		r := c.read()
		if r.channel == channel && isAnswer(r.method) {
			return r
		}
		c.seen = append(c.seen, r)
	}
}

func isAnswer(m amqp.Method) bool {
	switch m.(type) {
	case *amqp.ChannelClose, *amqp.BasicGetEmpty, *amqp.BasicAck, *amqp.BasicNack, *amqp.ConnectionBlocked, *amqp.ConnectionUnblocked:
		return true
	}
	return strings.HasSuffix(m.ID().String(), "ok")
}

// ask sends a request, and returns its answer without recording it.
func (c *client) ask(channel uint16, m amqp.Method) received {
	c.send(channel, m)
	return c.await(channel)
}

// record records the next answer on a channel.
func (c *client) record(channel uint16) {
	answer := c.await(channel)
	c.seen = append(c.seen, answer)
}

// open opens a channel unless it is open, and reports whether it did.
func (c *client) open(channel uint16) bool {
	if c.isOpen[channel] {
		return false
	}
	c.ask(channel, &amqp.ChannelOpen{})
	return true
}

// flush waits until the broker has handled a channel's earlier methods.
func (c *client) flush(channel uint16) {
	if !c.isOpen[channel] {
		return
	}
	answer := c.ask(channel, &amqp.ExchangeDeclare{Exchange: "amq.direct", Passive: true})
	if !c.isOpen[channel] {
		c.seen = append(c.seen, answer)
	}
}

// count returns a queue's numbers of ready messages and of consumers, or nil if it doesn't exist.
func (c *client) count(queue string) *amqp.QueueDeclareOk {
	c.open(observer)
	counts, _ := c.ask(observer, &amqp.QueueDeclare{Queue: queue, Passive: true}).method.(*amqp.QueueDeclareOk)
	return counts
}
