package driver

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/url"
	"sync"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// AMQP10 is a Driver that does over AMQP 1.0 what Lean does over AMQP 0-9-1. It declares over 0-9-1. Its
// tags are the delivery ids plus one, so a connection carries at most 2^32 messages.
type AMQP10 struct{}

const (
	// maxFrame10 is the size of the largest frame in both directions.
	maxFrame10 = 128 << 10
	// maxTransferHead bounds the bytes of a transfer's frame without its payload.
	maxTransferHead = 48
)

// OpenAdmin implements Driver.
func (AMQP10) OpenAdmin(url string) (Admin, error) { return AMQP091{}.OpenAdmin(url) }

// conn10 is a connection with one session and one link. The reading goroutine owns its input.
type conn10 struct {
	leanSocket
	buffer, unread []byte
	frame          amqp10.Frame // the current one
	frameSize      int          // the limit for the frames that the client sends
	nextIncoming   uint32       // the id of the broker's next transfer
}

func newFrame(dst []byte, performative uint64) amqp10.Builder {
	return amqp10.NewFrame(dst, amqp10.FrameAMQP, 0, performative)
}

// open logs in, begins the session, and attaches the link.
// Afterwards the current frame is the broker's attach.
func (c *conn10) open(broker string, receives bool, address string) error {
	return c.dial(broker, func(uri amqp091.URI) error {
		c.buffer, c.out = make([]byte, 2*maxFrame10), []byte(amqp10.SASLHeader)
		if err := c.call(amqp10.SASLMechanisms); err != nil {
			return err
		}
		response := []byte("\x00" + uri.Username + "\x00" + uri.Password)
		c.out = amqp10.NewFrame(c.out, amqp10.FrameSASL, 0, amqp10.SASLInit).Symbol("PLAIN").Binary(response).EndFrame()
		if err := c.call(amqp10.SASLOutcome); err != nil {
			return err
		}
		if c.frame.Fields[0].Or(1) != 0 {
			return errors.New("the broker refused the login")
		}
		c.out = newFrame([]byte(amqp10.ProtocolHeader), amqp10.Open).Text("mirrormq bench").Text("vhost:" + uri.Vhost).Uint(maxFrame10).EndFrame()
		if err := c.call(amqp10.Open); err != nil {
			return err
		}
		c.frameSize = int(min(c.frame.Fields[2].Or(maxFrame10), maxFrame10))
		c.out = newFrame(c.out, amqp10.Begin).Null(1).Uint(0).Uint(math.MaxInt32).Uint(math.MaxInt32).EndFrame()
		if err := c.call(amqp10.Begin); err != nil {
			return err
		}
		c.nextIncoming = c.frame.Fields[1].Or(0)
		source, target := amqp10.NewComposite(nil, amqp10.Source), amqp10.NewComposite(nil, amqp10.Target)
		if receives {
			source = source.Text(address)
		} else {
			target = target.Text(address)
		}
		// The two zeros say that the sender doesn't settle, and that the receiver settles first.
		c.out = newFrame(c.out, amqp10.Attach).Text("bench").Uint(0).Bool(receives).Ubyte(0).Ubyte(0).
			Encoded(source.End()).Encoded(target.End()).Null(2).Uint(0).EndFrame()
		return c.call(amqp10.Attach)
	})
}

// call flushes the buffer, and reads the broker's answer.
func (c *conn10) call(answer uint64) error {
	if err := c.flush(); err != nil {
		return err
	}
	if err := c.next(); err != nil || c.frame.Descriptor == answer {
		return err
	}
	return c.unexpected()
}

// next reads a frame. It skips heartbeats and protocol headers.
func (c *conn10) next() error {
	for {
		if len(c.unread) >= len(amqp10.ProtocolHeader) && string(c.unread[:4]) == "AMQP" {
			c.unread = c.unread[len(amqp10.ProtocolHeader):]
		}
		size, err := c.frame.Cut(c.unread, maxFrame10)
		c.unread = c.unread[size:]
		if err != nil || (size > 0 && c.frame.Descriptor != 0) {
			return err
		}
		if size > 0 {
			continue
		}
		kept := copy(c.buffer, c.unread)
		n, err := c.conn.Read(c.buffer[kept:])
		if err != nil {
			return fmt.Errorf("driver: read: %w", err)
		}
		c.unread = c.buffer[:kept+n]
	}
}

// unexpected returns the error for the current frame, with the broker's reason if there is one.
func (c *conn10) unexpected() error {
	for _, field := range c.frame.Fields {
		if reason := (amqp10.Fields{}); field.Composite(&reason) == amqp10.Error {
			return fmt.Errorf("driver: the broker sent the error %s: %s", reason[0].Bytes, reason[1].Bytes)
		}
	}
	return fmt.Errorf("driver: unexpected performative %#x", c.frame.Descriptor)
}

// readAll calls the handler for each frame, until the connection ends. It reports an end that Close hasn't caused.
func (c *conn10) readAll(handle func(*amqp10.Fields) error) (err error) {
	for err == nil {
		if err = c.next(); err == nil {
			err = handle(&c.frame.Fields)
		}
	}
	if !c.closing.Load() {
		c.failed <- err
	}
	return err
}

// Close is part of Publisher and Consumer.
func (c *conn10) Close() error { return c.closeWith(newFrame(nil, amqp10.Close).EndFrame()) }

type publisher10 struct {
	conn10
	confirmed             func(tag uint64, multiple, ack bool)
	answered              uint64 // all tags up to this one are confirmed; owned by the reading goroutine
	transient, persistent []byte // the sections before the body's size
	head                  []byte // the sections before the current body

	// leanSocket.mu guards the remaining fields. A limit is the first count that the broker doesn't allow.
	flowed                  sync.Cond
	messages, messageLimit  uint32
	transfers, sessionLimit uint32
	ended                   error
}

// OpenPublisher implements Driver.
func (AMQP10) OpenPublisher(broker string, to Route, confirmed func(tag uint64, multiple, ack bool)) (Publisher, error) {
	sections := func(durable bool) []byte {
		header := amqp10.NewComposite(nil, amqp10.SectionHeader).Bool(durable).End()
		properties := amqp10.NewComposite(header, amqp10.SectionProperties).Null(6).Symbol("application/octet-stream").End()
		return amqp10.AppendDescriptor(properties, amqp10.SectionData)
	}
	p := &publisher10{confirmed: confirmed, transient: sections(false), persistent: sections(true)}
	p.flowed.L = &p.mu
	address := "/queues/" + url.PathEscape(to.Queue)
	if to.Exchange != "" {
		address = "/exchanges/" + url.PathEscape(to.Exchange)
	}
	if err := p.open(broker, false, address); err != nil {
		return nil, err
	}
	p.reading.Go(func() {
		err := p.readAll(p.onFrame)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.ended = err
		p.flowed.Signal()
	})
	return p, nil
}

// Publish waits for the link's credit and for the session's window.
func (p *publisher10) Publish(persistent bool, body []byte) error {
	sections := p.transient
	if persistent {
		sections = p.persistent
	}
	p.head = amqp10.AppendBinaryHead(append(p.head[:0], sections...), len(body))
	p.mu.Lock()
	defer p.mu.Unlock()
	var tag [4]byte
	binary.BigEndian.PutUint32(tag[:], p.messages)
	for head := p.head; len(head)+len(body) > 0; head = nil {
		for int32(p.sessionLimit-p.transfers) <= 0 || (head != nil && int32(p.messageLimit-p.messages) <= 0) {
			if err := errors.Join(p.ended, p.flush()); err != nil {
				return err
			}
			p.flowed.Wait()
		}
		start, n := len(p.out), min(len(body), p.frameSize-maxTransferHead-len(head))
		p.out = newFrame(p.out, amqp10.Transfer).Uint(0).Uint(p.messages).Binary(tag[:]).Uint(0).Bool(false).Bool(n < len(body)).End()
		p.out = amqp10.EndFrame(append(append(p.out, head...), body[:n]...), start)
		body, p.transfers = body[n:], p.transfers+1
	}
	p.messages++
	if len(p.out) >= leanBuffer {
		return p.flush()
	}
	return nil
}

func (p *publisher10) onFrame(f *amqp10.Fields) error {
	switch p.frame.Descriptor {
	case amqp10.Flow:
		p.mu.Lock()
		defer p.mu.Unlock()
		p.sessionLimit = f[0].Or(0) + f[1].Or(0)
		if f[4].Kind != amqp10.Null {
			p.messageLimit = f[5].Or(0) + f[6].Or(0)
		}
		p.flowed.Signal()
	case amqp10.Disposition:
		first, last := f[1].Uint()+1, uint64(f[2].Or(f[1].Or(0)))+1
		accepted := f[4].Composite(&amqp10.Fields{}) == amqp10.Accepted
		if first == p.answered+1 {
			p.answered = last
			p.confirmed(last, true, accepted)
			return nil
		}
		for tag := first; tag <= last; tag++ {
			p.confirmed(tag, false, accepted)
		}
	default:
		return p.unexpected()
	}
	return nil
}

// consumer10 keeps its link's credit at the prefetch, less the messages that it has not acked.
type consumer10 struct {
	conn10
	deliver  func(Delivery)
	prefetch uint32
	accepted []byte // the encoded outcome
	initial  uint32 // the link's delivery count before the first message

	// The reading goroutine owns these fields.
	received uint64
	parts    []byte // the payloads of a message that spans several frames

	// leanSocket.mu guards these fields.
	acked, credited uint64 // the last tag that is acked, and the last one whose credit is renewed
}

// OpenConsumer implements Driver.
func (AMQP10) OpenConsumer(broker string, from Route, prefetch int, deliver func(Delivery)) (Consumer, error) {
	c := &consumer10{deliver: deliver, prefetch: uint32(prefetch), accepted: amqp10.NewComposite(nil, amqp10.Accepted).End()}
	if err := c.open(broker, true, "/queues/"+url.PathEscape(from.Queue)); err != nil {
		return nil, err
	}
	c.initial = c.frame.Fields[9].Or(0)
	if err := c.grant(); err != nil {
		return nil, errors.Join(err, c.conn.Close())
	}
	c.reading.Go(func() { _ = c.readAll(c.onFrame) }) // Failed reports the error.
	return c, nil
}

// grant renews the credit and the session's window, and flushes the buffer.
// REQUIRES: mu is held, or no other goroutine has access to the connection yet.
func (c *consumer10) grant() error {
	c.credited = c.acked
	c.out = newFrame(c.out, amqp10.Flow).Uint(c.nextIncoming).Uint(math.MaxInt32).Uint(0).Uint(math.MaxInt32).
		Uint(0).Uint(c.initial + uint32(c.received)).Uint(c.prefetch - uint32(c.received-c.acked)).EndFrame()
	return c.flush()
}

// Ack buffers a disposition. onFrame flushes the buffer when no further input is waiting.
func (c *consumer10) Ack(tag uint64, multiple bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing.Load() {
		return nil // the delivery raced with Close, and the broker requeues it
	}
	first := tag - 1
	if multiple {
		first = c.acked
	}
	c.out = newFrame(c.out, amqp10.Disposition).Bool(true).Uint(uint32(first)).Uint(uint32(tag - 1)).Bool(true).Encoded(c.accepted).EndFrame()
	c.acked = tag
	return nil
}

func (c *consumer10) onFrame(f *amqp10.Fields) error {
	switch c.frame.Descriptor {
	case amqp10.Transfer:
		if err := c.take(c.frame.Payload, f[5].IsTrue()); err != nil {
			return err
		}
	case amqp10.Flow:
	default:
		return c.unexpected()
	}
	if len(c.unread) >= amqp10.FrameHeaderSize && len(c.unread) >= int(binary.BigEndian.Uint32(c.unread)) {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.credited == c.acked || c.closing.Load() {
		return nil
	}
	return c.grant()
}

// take handles a transfer's payload.
func (c *consumer10) take(payload []byte, more bool) error {
	c.nextIncoming++
	if more || len(c.parts) > 0 {
		c.parts = append(c.parts, payload...)
		if more {
			return nil
		}
		payload, c.parts = c.parts, c.parts[:0]
	}
	var m amqp10.Message
	if !m.Parse(payload) {
		return errors.New("driver: a message's sections are malformed")
	}
	header := m.Header.Elements()
	_, _, _, firstAcquirer := header.Next(), header.Next(), header.Next(), header.Next()
	c.received++
	c.deliver(Delivery{Tag: c.received, Redelivered: !firstAcquirer.IsTrue(), Body: m.Data})
	return nil
}
