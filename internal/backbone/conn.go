package backbone

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// conn is the connection to NATS for one traffic class, with that class's lanes.
type conn struct {
	class Class
	b     *Backbone
	w     *writer
	out   *outgoing
	in    *incoming
	bus   natsConn // nil until it is connected
}

// natsConn is a connection to NATS. It passes incoming messages to conn.receive and
// conn.noResponders. Each of these two methods is called from only one goroutine.
type natsConn interface {
	// publish sends an item, or buffers it until flush. Only the writer goroutine calls publish and flush.
	publish(item) error
	flush() error
	close()
}

func newConn(b *Backbone, class Class) *conn {
	c := &conn{class: class, b: b}
	c.w = newWriter(c.publish, c.flush)
	c.w.gathers = class == Gateway // It has a message for each publish. Heartbeats and entries must not wait.
	c.out = newOutgoing(b, class, c.w, slices.Contains(b.config.HoldBroken, class))
	c.in = newIncoming(b, class)
	return c
}

// takesRequests reports whether this connection receives join requests.
func (c *conn) takesRequests() bool { return c.class == Beats && c.b.config.Answer != nil }

// connect makes the connection and subscribes. External servers may not be reachable yet.
func (c *conn) connect() (err error) {
	c.bus, err = c.b.config.carrier().connect(c)
	if err != nil {
		c.bus = nil
		return fmt.Errorf("backbone: connect %s: %w", c.class, err)
	}
	return nil
}

// publish is called on the writer's goroutine.
func (c *conn) publish(i item) {
	if set := i.to & c.b.detours.set.Load(); set != 0 {
		if i = c.publishOnDetours(i, set); i.subject == "" {
			return
		}
	}
	err := c.publishToAll(i)
	if err == nil || i.frame == nil || !c.b.enter() {
		return
	}
	defer c.b.exit()
	d, _, malformed := parseData(i.bytes[headSize:])
	if malformed != nil {
		panic(fmt.Sprintf("backbone: this broker built a malformed frame of %d bytes", len(i.bytes)))
	}
	for b := d.targets; len(b) > 0; b = b[targetSize:] {
		c.out.lost(b[0], binary.LittleEndian.Uint32(b[1:]), "publish: "+err.Error())
	}
}

// publishToAll publishes an item. It publishes twice if the recipients include both founders (the
// cluster's first brokers) and brokers that joined later, because no NATS subject reaches both
// kinds. In exchange, each broker needs only one subscription, which keeps frames in order.
func (c *conn) publishToAll(i item) error {
	founders := c.b.foundersOf(i.to)
	if founders == 0 || founders == i.to {
		return c.bus.publish(i)
	}
	first := i
	first.subject, first.to = c.b.subject(c.class, founders), founders
	i.to &^= founders
	return errors.Join(c.bus.publish(first), c.bus.publish(i))
}

// flush is called on the writer's goroutine. It ignores the error, because conn.disconnected reports
// possible losses.
func (c *conn) flush() { _ = c.bus.flush() }

// receive handles a frame. It may retain the frame's memory, unless the frame holds only part of a
// message.
func (c *conn) receive(frame []byte) {
	if !c.b.enter() {
		return
	}
	defer c.b.exit()
	c.receiveFrame(frame, noDetour)
}

// receiveFrame is like conn.receive but does not check whether the backbone is closed. via is the
// broker that relayed the frame, or noDetour.
func (c *conn) receiveFrame(b []byte, via uint8) {
	h, rest, err := parseHead(b)
	if err != nil || h.sender == c.b.self {
		c.b.config.Logger.Debug("ignored a frame without a valid sender", "class", c.class.String(), "err", errFrame)
		return
	}
	if !c.b.roster().has(h.sender) {
		if int(h.sender) >= c.b.founders {
			c.b.config.OnStranger()
		}
		return // The sender has left, or it has joined and this broker does not know that yet.
	}
	if h.kind != kindKnock && c.b.epochs[h.sender].Load() == h.epoch {
		c.b.noteHeard(h.sender)
	}
	switch h.kind {
	case kindHello, kindLeave, kindLeft, kindAlert:
		c.receiveMember(h, rest, via)
	case kindPadding:
	case kindSwitch:
		c.b.noteSwitch(h.sender)
	case kindKnock:
		c.receiveKnock(h, rest)
	case kindBeat:
		hello, datagram, err := parseBeat(rest)
		if err != nil {
			c.b.malformed(c.class, h.sender)
			return
		}
		h.kind = kindHello
		c.receiveMember(h, hello, via)
		c.receiveDatagram(h, datagram)
	case kindDetour:
		c.receiveOnDetour(h, rest, b)
	case kindDatagram:
		c.receiveDatagram(h, rest)
	case kindData:
		if c.b.heardBy[h.sender].Load() == h.epoch {
			c.in.data(h.sender, h.epoch, rest)
		}
	default:
		c.receiveLane(h, rest)
	}
}

func (c *conn) receiveDatagram(h head, payload []byte) {
	if c.b.epochs[h.sender].Load() == h.epoch {
		c.b.config.Handler.Datagram(c.class, c.b.name(h.sender), payload)
	}
}

func (c *conn) receiveMember(h head, rest []byte, via uint8) {
	v, err := parseControl(h.kind, rest)
	if err != nil || c.class != Beats {
		c.b.malformed(c.class, h.sender)
		return
	}
	e := event{peer: h.sender, epoch: h.epoch, incarnation: v.incarnation, heard: v.heard, pair: v.pair, direct: v.direct, quiet: v.quiet, via: via}
	switch h.kind {
	case kindAlert:
		e.kind = eventAlert
	case kindLeave:
		e.kind = eventLeave
	case kindLeft:
		if v.yours != c.b.epoch {
			return
		}
		e.kind = eventLeft
	}
	c.b.members.post(e)
}

func (c *conn) receiveKnock(h head, rest []byte) {
	v, err := parseControl(h.kind, rest)
	if err != nil {
		c.b.malformed(c.class, h.sender)
		return
	}
	c.b.members.post(event{kind: eventKnock, peer: h.sender, pair: v.pair, deaf: v.deaf})
}

// receiveLane handles a lane's control frame. It ignores the frame unless the frame has the current
// epochs of both the sender and the recipient.
func (c *conn) receiveLane(h head, rest []byte) {
	v, err := parseControl(h.kind, rest)
	if err != nil {
		c.b.malformed(c.class, h.sender)
		return
	}
	if v.yours != c.b.epoch || c.b.heardBy[h.sender].Load() != h.epoch {
		return
	}
	switch h.kind {
	case kindOpen:
		c.in.open(h.sender, h.epoch, v.generation)
	case kindProbe:
		c.in.probe(h.sender, h.epoch, v)
	case kindAck:
		c.out.ack(h.sender, h.epoch, v, time.Now())
	case kindGap:
		c.out.lost(h.sender, v.generation, "the receiver reported a gap")
	}
}

// noResponders handles NATS's "no responders" reply, which means that the recipient was not
// subscribed. The last token of the reply subject is the recipient's number.
func (c *conn) noResponders(subject string) {
	if !c.b.enter() {
		return
	}
	defer c.b.exit()
	n, ok := parseNumber(subject[strings.LastIndexByte(subject, '.')+1:])
	if !ok || !c.b.roster().has(n) {
		return
	}
	if c.b.detours.has(n) {
		return // The direct route is already known to be cut.
	}
	c.out.lost(n, 0, "the receiver is not subscribed")
	if c.class == Beats {
		c.b.members.post(event{kind: eventUnreachable, peer: n})
	}
}

func (c *conn) disconnected(err error) {
	if !c.b.enter() {
		return
	}
	defer c.b.exit()
	c.b.config.Logger.Warn("lost the connection to NATS", "class", c.class.String(), "err", err)
	c.out.lostAll("the connection to NATS is lost")
}

// failed logs asynchronous errors. Most are about messages that NATS dropped because this broker
// was slow. The lane detects such a loss from the gap in its sequence numbers.
func (c *conn) failed(err error) {
	c.b.config.Logger.Warn("NATS reports an error", "class", c.class.String(), "err", err)
}
