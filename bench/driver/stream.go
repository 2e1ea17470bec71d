package driver

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"sync"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// Stream is a lean Driver for RabbitMQ's stream protocol. It declares and deletes over AMQP.
type Stream struct {
	// Addresses maps each broker's AMQP URL to its HOST:PORT for the stream protocol.
	Addresses map[string]string
}

const (
	// maxStreamFrame bounds a broker's frames. RabbitMQ's chunks have no fixed limit.
	maxStreamFrame = 64 << 20
	// streamCredit is the number of chunks that a consumer asks for in advance, as RabbitMQ's clients do.
	streamCredit = 10
	// streamID is the id of a connection's only publisher or subscription.
	streamID = uint8(1)
)

// streamConn is a connection. One goroutine writes to it.
type streamConn struct {
	conn    net.Conn
	in      *bufio.Reader
	failed  chan error // capacity 1
	closing atomic.Bool
	reading sync.WaitGroup
}

// OpenAdmin implements Driver.
func (Stream) OpenAdmin(url string) (Admin, error) { return AMQP091{}.OpenAdmin(url) }

// dial logs in, and then makes one request.
func (s Stream) dial(url string, key proto.Key, fields ...any) (c *streamConn, err error) {
	uri, err := amqp091.ParseURI(url)
	if err != nil {
		return nil, fmt.Errorf("driver: %w", err)
	}
	conn, err := net.DialTimeout("tcp", s.Addresses[url], leanTimeout)
	if err != nil {
		return nil, fmt.Errorf("driver: connect: %w", err)
	}
	c = &streamConn{conn: conn, in: bufio.NewReaderSize(conn, leanBuffer), failed: make(chan error, 1)}
	err = conn.SetDeadline(time.Now().Add(leanTimeout))
	if err = cmp.Or(err, c.login(uri)); err == nil {
		err = c.call(key, fields...)
	}
	if err = cmp.Or(err, conn.SetDeadline(time.Time{})); err != nil {
		return nil, errors.Join(fmt.Errorf("driver: stream protocol: %w", err), conn.Close())
	}
	return c, nil
}

func (c *streamConn) login(uri amqp091.URI) error {
	var frameMax uint32
	err := cmp.Or(
		c.call(proto.PeerProperties, map[string]string{"product": "mirrormq bench"}),
		c.call(proto.SASLHandshake),
		c.call(proto.SASLAuthenticate, "PLAIN", []byte("\x00"+uri.Username+"\x00"+uri.Password)),
	)
	if err != nil {
		return err
	}
	const noHeartbeats = uint32(0)
	return cmp.Or(c.expect(proto.Tune, &frameMax), c.send(proto.Tune, frameMax, noHeartbeats), c.call(proto.Open, uri.Vhost))
}

func (c *streamConn) send(key proto.Key, fields ...any) error {
	_, err := c.conn.Write(proto.AppendFrame(nil, key, fields...))
	return err
}

// call sends a request and waits for its answer.
func (c *streamConn) call(key proto.Key, fields ...any) error {
	correlation, code := uint32(1), proto.OK
	err := cmp.Or(c.send(key, append([]any{correlation}, fields...)...), c.expect(key|proto.Response, &correlation, &code))
	if err == nil && code != proto.OK {
		return fmt.Errorf("the command %d is refused: %w", key, code)
	}
	return err
}

// expect reads the next frame, which must have the key. Slices in the fields are valid until the next call.
func (c *streamConn) expect(key proto.Key, fields ...any) error {
	b, err := c.in.Peek(4)
	if err != nil {
		return err
	}
	size := 4 + int(min(binary.BigEndian.Uint32(b), maxStreamFrame))
	if size > c.in.Size() {
		c.in = bufio.NewReaderSize(c.in, 4*size) // Large reads bypass the old buffer once it is empty.
	}
	if b, err = c.in.Peek(size); err != nil {
		return err
	}
	f, used, err := proto.Cut(b, maxStreamFrame)
	if err == nil && f.Key != key {
		return fmt.Errorf("got the command %#x with %.40q, want %#x", f.Key, f.Fields, key)
	}
	_, _ = c.in.Discard(used) // The bytes are in the buffer.
	return cmp.Or(err, proto.Scan(f.Fields, fields...))
}

// listen starts a goroutine that repeats the callback until it fails.
func (c *streamConn) listen(next func() error) {
	c.reading.Go(func() {
		var err error
		for err == nil {
			err = next()
		}
		if !c.closing.Load() {
			c.failed <- fmt.Errorf("driver: stream protocol: %w", err)
		}
	})
}

// Failed is part of Publisher and Consumer.
func (c *streamConn) Failed() <-chan error { return c.failed }

// Close closes the socket and joins the reading goroutine.
func (c *streamConn) Close() error {
	if c.closing.Swap(true) {
		return nil
	}
	defer c.reading.Wait()
	return c.conn.Close()
}

type streamPublisher struct {
	*streamConn
	frame   []byte // the frame Publish that is being filled
	countAt int    // the position of the frame's number of messages
	count   uint32
	last    uint64 // the newest message's id
}

// OpenPublisher implements Driver.
func (s Stream) OpenPublisher(url string, to Route, confirmed func(tag uint64, multiple, ack bool)) (Publisher, error) {
	c, err := s.dial(url, proto.DeclarePublisher, streamID, "", to.Queue)
	if err != nil {
		return nil, err
	}
	var oldest uint64 // all ids up to this one are confirmed
	c.listen(func() error {
		var ids proto.Raw
		err := c.expect(proto.PublishConfirm, new(uint8), new(uint32), &ids)
		before := oldest
		for ; len(ids) >= 8 && binary.BigEndian.Uint64(ids) == oldest+1; ids = ids[8:] {
			oldest++
		}
		if oldest > before {
			confirmed(oldest, true, true)
		}
		for ; len(ids) >= 8; ids = ids[8:] {
			confirmed(binary.BigEndian.Uint64(ids), false, true)
		}
		return err
	})
	head := append(proto.Begin(nil, proto.Publish, 1), streamID)
	return &streamPublisher{streamConn: c, frame: append(head, 0, 0, 0, 0), countAt: len(head)}, nil
}

func (p *streamPublisher) Publish(_ bool, body []byte) error {
	p.count, p.last = p.count+1, p.last+1
	p.frame = append(binary.BigEndian.AppendUint64(p.frame, p.last), 0, 0, 0, 0)
	start := len(p.frame)
	p.frame = amqp10.AppendBinary(amqp10.AppendDescriptor(p.frame, amqp10.SectionData), body)
	binary.BigEndian.PutUint32(p.frame[start-4:], uint32(len(p.frame)-start))
	if len(p.frame) >= leanBuffer {
		return p.Flush()
	}
	return nil
}

func (p *streamPublisher) Flush() error {
	if p.count == 0 {
		return nil
	}
	binary.BigEndian.PutUint32(p.frame[p.countAt:], p.count)
	_, err := p.conn.Write(proto.End(p.frame, 0, 0))
	p.frame, p.count = p.frame[:p.countAt+4], 0
	return err
}

type streamConsumer struct {
	*streamConn
	deliver func(Delivery)
	first   uint64 // a chunk may begin before this offset, at which the consumer starts
	tag     uint64
}

// OpenConsumer implements Driver. It ignores the prefetch, because credit counts chunks.
func (s Stream) OpenConsumer(url string, from Route, _ int, deliver func(Delivery)) (Consumer, error) {
	consumer, at := &streamConsumer{deliver: deliver}, proto.Offset{Kind: proto.AtFirst}
	switch start := from.Start.(type) {
	case int64:
		consumer.first, at = uint64(start), proto.Offset{Kind: proto.AtOffset, Value: uint64(start)}
	case time.Time:
		at = proto.Offset{Kind: proto.AtTime, Value: uint64(start.UnixMilli())}
	}
	var err error
	if consumer.streamConn, err = s.dial(url, proto.Subscribe, streamID, from.Queue, at, uint16(streamCredit), map[string]string{}); err != nil {
		return nil, err
	}
	consumer.listen(consumer.readChunk)
	return consumer, nil
}

// readChunk delivers the messages of the next chunk. It checks the chunk's CRC, as RabbitMQ's clients do.
func (c *streamConsumer) readChunk() error {
	var raw proto.Raw
	if err := cmp.Or(c.expect(proto.Deliver, new(uint8), &raw), c.send(proto.Credit, streamID, uint16(1))); err != nil {
		return err
	}
	if len(raw) < chunks.HeaderSize || crc32.ChecksumIEEE(raw[chunks.HeaderSize:]) != binary.BigEndian.Uint32(raw[32:]) {
		return chunks.ErrChecksum
	}
	for offset, rest := chunks.Chunk(raw).First(), []byte(raw[chunks.HeaderSize:]); len(rest) > 0; offset++ {
		entry, after, ok := chunks.CutEntry(rest)
		rest = after
		if !ok {
			return chunks.ErrShort
		}
		if offset >= c.first {
			c.tag++
			c.deliver(Delivery{Tag: c.tag, Body: dataOf(entry[4:])})
		}
	}
	return nil
}

// dataOf returns the body of a message that streamPublisher has encoded: a descriptor of three bytes, and a
// binary. A complete parser would cost more than the broker's work.
func dataOf(message []byte) []byte {
	data, _, _ := amqp10.Cut(message[min(3, len(message)):])
	return data.Bytes
}

// Ack does nothing: readChunk gives the credit.
func (c *streamConsumer) Ack(uint64, bool) error { return nil }
