package driver

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// MQTT is a Driver for MQTT 5. Its URLs are HOST:PORT. A route's exchange, or else its queue, is the
// topic. A consumer's queue is its client id, so a queue can have only one consumer.
type MQTT struct {
	// QoS is 0 or 1. With 0, consumers have clean sessions, and nothing is confirmed or acked. With 1,
	// their sessions last, and outlive the run.
	QoS byte
}

const (
	// MQTTPatience is the time in which a client must connect and subscribe.
	MQTTPatience = time.Minute

	mqttHour = 3600  // the keep-alive and the session expiry; the client sends no pings
	mqttIDs  = 65535 // the number of packet identifiers
)

// mqttClient is a Publisher or a Consumer. One goroutine reads. The output belongs to that goroutine
// in a consumer, and to the caller in a publisher.
type mqttClient struct {
	MQTT
	socket     net.Conn
	topic      []byte
	in, unread []byte // unread is a part of in
	out        []byte
	sent       atomic.Uint64
	ids        []uint16 // of the unacked deliveries, in their order
	failed     chan error
	done       chan struct{}
}

// OpenAdmin implements Driver. MQTT declares nothing.
func (m MQTT) OpenAdmin(string) (Admin, error) { return noAdmin{}, nil }

type noAdmin struct{}

func (noAdmin) Declare(Topology) error { return nil }
func (noAdmin) Delete(Topology) error  { return nil }
func (noAdmin) Close() error           { return nil }

// OpenPublisher implements Driver.
func (m MQTT) OpenPublisher(address string, to Route, confirmed func(tag uint64, multiple, ack bool)) (Publisher, error) {
	c, err := m.dial(address, to, "", nil)
	if err != nil {
		return nil, err
	}
	return c, c.listen(mqtt.KindPubAck, func(p mqtt.Packet) error {
		id, reason, err := p.Ack(mqtt.V5)
		sent := c.sent.Load()
		if err == nil { // The last publish with this id has the tag.
			confirmed(sent-(sent+mqttIDs-uint64(id))%mqttIDs, false, reason < mqtt.Unspecified)
		}
		return err
	})
}

// OpenConsumer implements Driver.
func (m MQTT) OpenConsumer(address string, from Route, prefetch int, deliver func(Delivery)) (Consumer, error) {
	limits := mqtt.Properties(nil).WithNumber(mqtt.ReceiveMaximum, uint32(prefetch)).WithNumber(mqtt.SessionExpiry, uint32(m.QoS)*mqttHour)
	c, err := m.dial(address, from, from.Queue, limits)
	if err != nil {
		return nil, err
	}
	c.out = mqtt.AppendSubscribe(c.out, 1, c.topic, mqtt.Options(m.QoS))
	if err := c.ask(mqtt.KindSubAck, func(body []byte) bool { return body[len(body)-1] == m.QoS }); err != nil {
		return nil, err
	}
	var tag uint64
	return c, c.listen(mqtt.KindPublish, func(p mqtt.Packet) error {
		message, err := p.Publish(mqtt.V5)
		if err != nil {
			return err
		}
		tag++
		if message.QoS > 0 {
			c.ids = append(c.ids, message.ID)
		}
		deliver(Delivery{Tag: tag, Redelivered: message.Dup, Body: message.Payload})
		if len(c.unread) > 0 {
			return nil
		}
		return c.Flush()
	})
}

func (m MQTT) dial(address string, route Route, clientID string, p mqtt.Properties) (*mqttClient, error) {
	dialer := net.Dialer{Deadline: time.Now().Add(MQTTPatience)}
	socket, err := dialer.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	c := &mqttClient{MQTT: m, socket: socket, topic: []byte(route.Queue), in: make([]byte, 256), failed: make(chan error, 1), done: make(chan struct{})}
	if route.Exchange != "" {
		c.topic = []byte(route.Exchange)
	}
	_ = socket.SetReadDeadline(dialer.Deadline) // It fails only for a closed socket.
	c.out = mqtt.AppendConnect(nil, clientID, mqttHour, p)
	return c, c.ask(mqtt.KindConnAck, func(body []byte) bool { return body[1] == 0 })
}

// ask sends the output, and checks the answer. It closes the socket after an error.
func (c *mqttClient) ask(want mqtt.Kind, isGood func(body []byte) bool) error {
	var p mqtt.Packet
	err := c.Flush()
	if err == nil {
		p, err = c.read(want)
	}
	if err == nil && (len(p.Body) < 2 || !isGood(p.Body)) {
		err = fmt.Errorf("driver: the broker refused an MQTT client: a packet of type %d with %q", p.Kind, p.Body)
	}
	if err != nil {
		return errors.Join(err, c.socket.Close())
	}
	return nil
}

// read returns the next packet, which is valid until the next call.
func (c *mqttClient) read(want mqtt.Kind) (mqtt.Packet, error) {
	for {
		p, size, err := mqtt.Cut(c.unread, mqtt.MaxSize)
		c.unread = c.unread[size:]
		switch {
		case err != nil || p.Kind == want:
			return p, err
		case p.Kind == mqtt.KindPingResp: // A busy broker answers the ping that it may not have read yet.
			continue
		case size > 0:
			return p, fmt.Errorf("driver: got an MQTT packet of type %d with %.200q, want type %d", p.Kind, p.Body, want)
		}
		kept := copy(c.in, c.unread)
		n, err := c.socket.Read(c.in[kept:])
		if err != nil {
			return p, fmt.Errorf("driver: MQTT: %w", err)
		}
		// The buffer starts small, because there may be thousands of idle clients.
		c.unread = c.in[:kept+n]
		if kept+n == len(c.in) && (len(c.in) < leanBuffer || kept > n) {
			c.in = slices.Concat(c.in, c.in)
		}
	}
}

// listen starts the goroutine that passes each packet to the callback.
func (c *mqttClient) listen(want mqtt.Kind, handle func(mqtt.Packet) error) error {
	go func() {
		defer close(c.done)
		for {
			p, err := c.read(want)
			if err == nil {
				err = handle(p)
			}
			if err != nil {
				c.failed <- err
				return
			}
		}
	}()
	return c.socket.SetReadDeadline(time.Time{})
}

func (c *mqttClient) Publish(_ bool, body []byte) error {
	message := mqtt.Publish{Topic: c.topic, QoS: c.QoS, ID: uint16((c.sent.Add(1)-1)%mqttIDs + 1), Payload: body}
	if c.out = message.Append(c.out, mqtt.V5); len(c.out) >= leanBuffer {
		return c.Flush()
	}
	return nil
}

func (c *mqttClient) Flush() (err error) {
	if len(c.out) > 0 {
		_, err = c.socket.Write(c.out)
		c.out = c.out[:0]
	}
	return err
}

// Ack buffers a PUBACK for each delivery so far. REQUIRES: the delivery callback calls it.
func (c *mqttClient) Ack(uint64, bool) error {
	for _, id := range c.ids {
		c.out = mqtt.AppendAck(c.out, mqtt.V5, mqtt.KindPubAck, id, mqtt.Success)
	}
	c.ids = c.ids[:0]
	return nil
}

func (c *mqttClient) Failed() <-chan error { return c.failed }

// Close resets the connection, so that its port is free at once.
func (c *mqttClient) Close() error {
	err := errors.Join(c.socket.(*net.TCPConn).SetLinger(0), c.socket.Close())
	<-c.done
	return err
}
