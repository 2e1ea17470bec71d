package amqp10

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// rawFrameSize is the largest frame that a raw client accepts.
const rawFrameSize = 4096

// raw is a client that writes and checks each frame. Its methods fail the test on any error.
type raw struct {
	t        *testing.T
	socket   net.Conn
	channels uint16
}

// rawSession is a session of a raw client. Its links have consecutive handles.
type rawSession struct {
	*raw
	channel  uint16
	handles  uint32
	next     uint32 // the id of the next transfer, and of its delivery
	received uint32 // transfers
	window   uint32
}

func dialRaw(t *testing.T, b *broker.Broker) *raw {
	t.Helper()
	c := &raw{t: t, socket: bt.ValueOf[net.Conn](t)(net.Dial("tcp", b.AMQPAddr().String()))}
	t.Cleanup(func() { c.socket.Close() })
	c.write(wire.NewFrame([]byte(wire.SASLHeader), wire.FrameSASL, 0, wire.SASLInit).Symbol("ANONYMOUS").EndFrame())
	c.write(wire.NewFrame([]byte(wire.ProtocolHeader), wire.FrameAMQP, 0, wire.Open).Text("raw").Null(1).Uint(rawFrameSize).EndFrame())
	c.read(len(wire.SASLHeader))
	c.expectOn(0, wire.SASLMechanisms)
	c.expectOn(0, wire.SASLOutcome)
	c.read(len(wire.ProtocolHeader))
	c.expectOn(0, wire.Open)
	return c
}

func (c *raw) write(b []byte) {
	c.t.Helper()
	c.socket.SetWriteDeadline(time.Now().Add(bt.Timeout))
	bt.ValueOf[int](c.t)(c.socket.Write(b))
}

func (c *raw) read(n int) []byte {
	c.t.Helper()
	b := make([]byte, n)
	c.socket.SetReadDeadline(time.Now().Add(bt.Timeout))
	bt.ValueOf[int](c.t)(io.ReadFull(c.socket, b))
	return b
}

func (c *raw) nextFrame() *wire.Frame {
	c.t.Helper()
	f, head := new(wire.Frame), c.read(4)
	bt.ValueOf[int](c.t)(f.Cut(append(head, c.read(int(binary.BigEndian.Uint32(head))-4)...), rawFrameSize))
	return f
}

// nextPerformative skips heartbeats. The broker sends them whenever a connection has waited for some seconds.
func (c *raw) nextPerformative() *wire.Frame {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < bt.Timeout; {
		if f := c.nextFrame(); f.Descriptor != heartbeat {
			return f
		}
	}
	c.t.Fatalf("got only heartbeats for %v", bt.Timeout)
	return nil
}

// expectOn reads the next performative, which must be the given one, on the given channel.
func (c *raw) expectOn(channel uint16, performative uint64) *wire.Frame {
	c.t.Helper()
	f := c.nextPerformative()
	if f.Channel != channel || f.Descriptor != performative {
		c.t.Fatalf("got the performative %#x on channel %d with %v, want %#x on %d", f.Descriptor, f.Channel, f.Fields[:7], performative, channel)
	}
	return f
}

// begin begins a session with the first id of its transfers, and the window for the broker's.
func (c *raw) begin(first, window uint32) *rawSession {
	c.t.Helper()
	s := &rawSession{raw: c, channel: c.channels, next: first, window: window}
	c.channels++
	c.write(s.frame(wire.Begin).Null(1).Uint(first).Uint(window).Uint(1 << 20).EndFrame())
	s.expect(wire.Begin)
	return s
}

func (s *rawSession) frame(performative uint64) wire.Builder {
	return wire.NewFrame(nil, wire.FrameAMQP, s.channel, performative)
}

func (s *rawSession) expect(performative uint64) *wire.Fields {
	s.t.Helper()
	return &s.expectOn(s.channel, performative).Fields
}

// attachFrame returns an attach with the same address at both ends. The mode is the sender's.
func (s *rawSession) attachFrame(handle uint32, receives bool, mode uint8, address string) []byte {
	filters, start := wire.BeginCompound(nil)
	filters = wire.AppendSymbol(append(wire.AppendSymbol(filters, "from"), 0), "rabbitmq:stream-offset-spec")
	source := wire.NewComposite(nil, wire.Source).Text(address).Null(6).Encoded(wire.EndMap(wire.AppendString(filters, "first"), start, 1)).End()
	return s.frame(wire.Attach).Text("link").Uint(handle).Bool(receives).Ubyte(mode).Null(1).
		Encoded(source).Encoded(wire.NewComposite(nil, wire.Target).Text(address).End()).Null(2).Uint(s.next).EndFrame()
}

// The values of snd-settle-mode.
const unsettled, settled = 0, 1

// receiver attaches a link without credit. It reads a stream from its first message.
func (s *rawSession) receiver(source string, mode uint8) (handle uint32) {
	s.t.Helper()
	s.write(s.attachFrame(s.handles, true, mode, source))
	s.handles++
	return s.expect(wire.Attach)[1].Or(0)
}

// sender attaches a link, and returns the window that comes with its credit.
func (s *rawSession) sender(target string, mode uint8) (handle, window uint32) {
	s.t.Helper()
	s.write(s.attachFrame(s.handles, false, mode, target))
	s.handles++
	return s.expect(wire.Attach)[1].Or(0), s.expect(wire.Flow)[1].Or(0)
}

func (s *rawSession) flow() wire.Builder {
	return s.frame(wire.Flow).Uint(s.received).Uint(s.window).Uint(s.next).Uint(1 << 20)
}

func (s *rawSession) setWindow(n uint32) {
	s.window = n
	s.write(s.flow().EndFrame())
}

// The flags of a link's flow.
const drain, echo = 1, 2

func (s *rawSession) credit(handle, count, credit uint32, flags int) {
	s.write(s.flow().Uint(handle).Uint(count).Uint(credit).Null(1).Bool(flags&drain != 0).Bool(flags&echo != 0).EndFrame())
}

func (s *rawSession) expectCredit(count, credit uint32, drained bool) {
	s.t.Helper()
	f := s.expect(wire.Flow)
	got, want := fmt.Sprint(f[2].Uint(), f[5].Uint(), f[6].Uint(), f[8].IsTrue()), fmt.Sprint(s.received, count, credit, drained)
	if got != want {
		s.t.Fatalf("the flow's next id, count, credit and drain are %s, want %s", got, want)
	}
}

// sync shows that the broker has handled all earlier frames, and has sent nothing else.
func (s *rawSession) sync() {
	s.t.Helper()
	s.write(s.flow().Null(5).Bool(true).EndFrame())
	s.expect(wire.Flow)
}

// The flags of a transfer.
const presettled, more, aborted = 1, 2, 4

func (s *rawSession) transferFrame(handle uint32, flags int, payload []byte) []byte {
	s.next++
	b := s.frame(wire.Transfer).Uint(handle).Uint(s.next - 1).Binary([]byte{1}).Uint(0).Bool(flags&presettled != 0).Bool(flags&more != 0).Null(3).Bool(flags&aborted != 0)
	return wire.EndFrame(append(b.End(), payload...), 0)
}

func (s *rawSession) transfer(handle uint32, flags int, payload []byte) {
	s.write(s.transferFrame(handle, flags, payload))
}

func data(body string) []byte {
	return wire.AppendBinary(wire.AppendDescriptor(nil, wire.SectionData), []byte(body))
}

// expectOutcomes reads the dispositions of n messages from the id first on.
func (s *rawSession) expectOutcomes(first, n uint32, outcome uint64) {
	s.t.Helper()
	for end := first + n; first != end; {
		f := s.expect(wire.Disposition)
		if got := f[4].Composite(new(wire.Fields)); f[1].Or(0) != first || f[2].Or(first) < first || got != outcome {
			s.t.Fatalf("got the outcome %#x for %d to %d, want %#x from %d on", got, f[1].Uint(), f[2].Uint(), outcome, first)
		}
		first = f[2].Or(first) + 1
	}
}

// part reads one transfer.
func (s *rawSession) part() *wire.Frame {
	s.t.Helper()
	s.received++
	return s.expectOn(s.channel, wire.Transfer)
}

// expectMessage reads a message, or its rest if the first parts are given. It returns the last transfer.
func (s *rawSession) expectMessage(body string, parts ...*wire.Frame) *wire.Fields {
	s.t.Helper()
	for len(parts) == 0 || parts[len(parts)-1].Fields[5].IsTrue() {
		parts = append(parts, s.part())
	}
	var encoded []byte
	for _, part := range parts {
		encoded = append(encoded, part.Payload...)
	}
	var m wire.Message
	if !m.Parse(encoded) || string(m.Data) != body {
		s.t.Fatalf("got %.50q in %d bytes, want %.50q", m.Data, len(encoded), body)
	}
	return &parts[len(parts)-1].Fields
}

func (s *rawSession) expectRange(first, last int) {
	s.t.Helper()
	for i := first; i <= last; i++ {
		s.expectMessage(fmt.Sprint(i))
	}
}

// expectError reads a detach, an end or a close.
func (s *rawSession) expectError(performative uint64, condition string) {
	s.t.Helper()
	f, at := s.expect(performative), 0
	if performative == wire.Detach {
		at = 2
	}
	var e wire.Fields
	f[at].Composite(&e)
	if string(e[0].Bytes) != "amqp:"+condition {
		s.t.Fatalf("got %s: %s, want %s", e[0].Bytes, e[1].Bytes, condition)
	}
}
