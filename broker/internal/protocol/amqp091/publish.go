package amqp091

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/group/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/group/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const (
	// A multi-frame message of at least ownSubmissionBytes becomes a submission of its own, instead
	// of being appended to the group's other ops.
	ownSubmissionBytes = 64 << 10
)

// expectedContent is the kind of content frame that a channel expects next.
type expectedContent uint8

const (
	noContent expectedContent = iota
	headerNext
	bodyNext
)

// incoming is a channel's partly received publish. A single-frame body is not stored here: it is
// copied straight from the frame to the ops of its groups. The connection's reader owns this struct.
type incoming struct {
	expects   expectedContent
	mandatory bool
	route     *route
	options   queueargs.PublishOptions // parsed from the headers; the next publish reuses the slice options.Producer
	// properties is copied from the content header and includes the BCC keys (see withBCC). Its
	// memory is reused.
	properties []byte
	size, got  uint64 // announced and received size of the body, in bytes

	// The slice incoming.assembled holds the part of a multi-frame body that has been received so far.
	// If incoming.target is set, the slice holds the ops for that target, with the body at their end.
	assembled []byte
	target    *target

	routed int // size of the route in bytes, if it was built for this message only
	held   int // bytes counted in heldMemory
	large  int // equals incoming.size if the size is at least largeContent; otherwise 0
	// The flag reserved is true if memory was reserved for a large content: see awaitContents.
	reserved bool
}

// dropContent discards the partly received publish.
func (ch *channel) dropContent() {
	ch.releaseHeld()
	ch.incoming = incoming{}
}

// holdContent adds the memory of the partly received publish to the connection's held memory.
func (ch *channel) holdContent() {
	in := &ch.incoming
	if now := cap(in.properties) + cap(in.assembled) + in.routed; now > smallContent && now != in.held {
		ch.conn.holding.partial.Add(int64(now - in.held))
		ch.conn.holding.touch()
		ch.conn.hold(now - in.held)
		in.held = now
	}
}

// releaseHeld releases the held memory of a publish that is complete or dropped.
func (ch *channel) releaseHeld() {
	in := &ch.incoming
	if in.held > 0 {
		ch.conn.holding.partial.Add(int64(-in.held))
		ch.conn.hold(-in.held)
		in.held = 0
	}
	if in.large > 0 {
		ch.conn.freeContents(in.large, in.reserved)
		in.large = 0
	}
}

// unexpectedMethod returns the error for a method frame that arrives instead of content.
func (in *incoming) unexpectedMethod() error {
	if in.expects == bodyNext {
		return amqp.UnexpectedFrame("expected content body, got non content body frame instead").At(amqp.IDBasicPublish)
	}
	return amqp.UnexpectedFrame("expected content header for class 60, got non content header frame instead").At(amqp.IDBasicPublish)
}

// basicPublish looks up the route at once, so that a bad publish is refused before its body is
// read. The content follows in contentHeader and contentBody.
func (ch *channel) basicPublish(arguments []byte) error {
	var m amqp.PublishView
	if err := m.Parse(arguments); err != nil {
		return err
	}
	if m.Immediate {
		return amqp.NotImplemented("immediate=true")
	}
	c := ch.conn
	if !c.publishes {
		c.publishes = true
		c.outbox.setPublishing()
	}
	if c.freesKeys {
		c.flush() // A buffer submits acks after publishes, where they would free a key too late.
	}
	if m.Mandatory && c.session.can.link {
		c.needsQueue.Store(true)
	}
	r, err := c.routes.find(c, m.Exchange, m.RoutingKey)
	if err != nil {
		return err
	}
	in := &ch.incoming
	in.expects, in.mandatory, in.route = headerNext, m.Mandatory, r
	return nil
}

// keepOptions stores a copy of o, because o.Producer points into the content header's frame.
func (in *incoming) keepOptions(o queueargs.PublishOptions) {
	if o.Sequence > 0 {
		o.Producer = append(in.options.Producer[:0], o.Producer...)
	} else {
		o.Producer = in.options.Producer[:0]
	}
	in.options = o
}

// contentHeader handles a content header frame.
func (ch *channel) contentHeader(payload []byte) error {
	in, c := &ch.incoming, ch.conn
	if in.expects != headerNext {
		if in.expects == bodyNext {
			return in.unexpectedMethod()
		}
		return amqp.UnexpectedFrame("expected method frame, got non method frame instead")
	}
	_, size, properties, err := amqp.ParseHeader(payload)
	if err != nil {
		return err
	}
	if size > uint64(c.server.config.MaxMessageSize) {
		return amqp.PreconditionFailed("message size %d is larger than configured max size %d", size, c.server.config.MaxMessageSize)
	}
	if properties, err = ch.withReplyQueue(properties); err != nil {
		return err
	}
	if err := c.checkProperties(properties); err != nil {
		return err
	}
	options, err := c.server.quorums.Load().ParseHeaders(properties)
	if err != nil {
		return err
	}
	in.keepOptions(options)
	if options.Sequence > 0 {
		properties = c.withoutLinkProducer(properties, options.Producer)
	}
	var more, bcc []string
	if options.Rewrites {
		if properties, more, bcc, err = rewriteHeaders(properties); err != nil {
			return err
		}
	}
	if c.session.can.bridge && len(in.route.exchange) == 0 {
		properties, more = ch.takeBridgeHeader(properties), nil
	}
	if in.route.varies || len(more) > 0 {
		if in.route, err = c.routes.ofMessage(c, in.route, more, properties, &in.options); err != nil {
			return err
		}
		in.routed = in.route.size()
	}
	if options.MayDelay {
		properties = ch.takeDelay(properties)
	}
	properties = c.withBCC(properties, bcc)
	in.size, in.got = size, 0
	if size == 0 {
		return ch.enqueue(properties, nil)
	}
	in.expects = bodyNext
	in.properties = append(in.properties[:0], properties...)
	ch.holdContent()
	return nil
}

// contentBody handles a content body frame.
func (ch *channel) contentBody(payload []byte) error {
	in := &ch.incoming
	switch in.expects {
	case noContent:
		return amqp.UnexpectedFrame("expected method frame, got non method frame instead")
	case headerNext:
		return in.unexpectedMethod()
	}
	got := in.got + uint64(len(payload))
	if got > in.size {
		return amqp.UnexpectedFrame("content body of %d bytes is longer than the announced %d", got, in.size)
	}
	if in.got == 0 && got == in.size {
		return ch.enqueue(in.properties, payload)
	}
	if in.got == 0 {
		ch.assemble()
	}
	in.got = got
	ch.conn.holding.touch()
	if in.large > 0 {
		ch.conn.holding.arrived.Add(uint64(len(payload)))
	}
	if in.assembled != nil {
		in.grow(len(payload))
		in.assembled = append(in.assembled, payload...)
		ch.holdContent()
	}
	if got < in.size {
		return nil
	}
	// Keep the memory reserved between the last frame and the submission.
	ch.conn.server.held.addHuge(in.large)
	defer ch.conn.server.held.removeHuge(in.large)
	if in.target != nil {
		ch.enqueueAssembled()
		return nil
	}
	return ch.enqueue(in.properties, in.assembled)
}

// assemble prepares for a multi-frame body. If the message goes to one group, the body is assembled
// directly after the head of its op, so that the op can be submitted without copying the body again.
func (ch *channel) assemble() {
	in := &ch.incoming
	if in.size >= largeContent {
		in.reserved = ch.conn.awaitContents(int(in.size))
		in.large = int(in.size)
	}
	switch {
	case len(in.route.targets) == 0 && !in.mandatory:
		// The message will be counted and dropped, so its body is not needed.
	case len(in.route.targets) == 1 && ch.mode.Load() != modeTx:
		in.target = &in.route.targets[0]
		in.assembled = append(ch.conn.appendProducer(raftgroup.TakeOps(), &in.options, in.route, in.target), in.route.deduplicated...)
		in.assembled = in.options.AppendPublish(in.assembled, in.target.queues, in.route.exchange, in.route.key, in.properties, int(in.size))
	default:
		in.assembled = make([]byte, 0, min(in.size, flushBytes))
	}
}

// grow makes room for the next n bytes. The caller has already added n to in.got. grow doubles the
// capacity, up to the announced size. Growing by a quarter, as append does, would leave garbage of
// four times the body's size. The announced size is not allocated up front, because the client may
// never send that much.
func (in *incoming) grow(n int) {
	if cap(in.assembled)-len(in.assembled) >= n {
		return
	}
	rest := int(in.size-in.got) + n
	in.assembled = slices.Grow(in.assembled, min(max(len(in.assembled), n), rest))
}

// enqueue appends a complete message to the buffers of its queues' groups. It fails only if the
// channel's transaction has grown too large.
func (ch *channel) enqueue(properties, body []byte) error {
	in, c := &ch.incoming, ch.conn
	r, mandatory, options, size := c.followRoute(in.route), in.mandatory, in.options, in.size
	ch.endContent()
	c.tally.published(ch, r, size)
	tag := ch.nextTag()
	switch {
	case ch.mode.Load() == modeTx:
		if len(r.targets) == 0 {
			ch.countUnroutable(r, mandatory)
		}
		return ch.tx.publish(ch, r, mandatory, &options, properties, body)
	case len(r.targets) == 0:
		ch.unroutable(r, mandatory, tag, properties, body)
		return nil
	}
	var shared *sharedConfirm
	if tag != 0 && len(r.targets) > 1 {
		shared = &sharedConfirm{left: len(r.targets), possible: len(r.targets)}
	}
	for i := range r.targets {
		t := &r.targets[i]
		t.buffer.prepare(tag != 0, t.required(options.MinQuorum), options.Delay.For > 0, len(properties)+len(body)+publishOverhead)
		t.buffer.enqueue(&options, r, t, properties, body)
		if tag != 0 {
			t.buffer.confirmTo(&ch.confirms, tag, shared)
		}
		if len(t.buffer.ops) >= flushBytes {
			t.buffer.flush()
		}
	}
	return nil
}

// enqueueAssembled submits a message whose body was assembled inside its op. A small message is not
// submitted at once, but is appended to the group's other ops.
func (ch *channel) enqueueAssembled() {
	in, c := &ch.incoming, ch.conn
	if r := c.followRoute(in.route); r != in.route {
		in.route, in.target = r, nil
		body := in.assembled[len(in.assembled)-int(in.size):]
		_ = ch.enqueue(in.properties, body) // It can't fail outside a transaction.
		return
	}
	b, ops, quorum := in.target.buffer, in.assembled, in.target.required(in.options.MinQuorum)
	delayed := in.options.Delay.For > 0
	c.tally.published(ch, in.route, in.size)
	ch.endContent()
	tag := ch.nextTag()
	if len(ops) < ownSubmissionBytes {
		b.prepare(tag != 0, quorum, delayed, len(ops))
		if b.ops == nil {
			b.ops = ops
		} else {
			b.ops = append(b.ops, ops...)
			raftgroup.GiveOps(ops)
		}
		b.published++
		b.markDirty()
		if tag != 0 {
			b.confirmTo(&ch.confirms, tag, nil)
		}
		if len(b.ops) >= flushBytes {
			b.flush()
		}
		return
	}
	b.flush()
	// A publish without a confirm must not time out: its client would never learn of the loss.
	s := &submission{Submission: gateway.Submission{Ops: ops, NoTimeout: tag == 0, WantsConfirm: tag != 0, Delays: delayed}}
	if tag != 0 {
		s.Quorum, s.confirms = quorum, []confirmRange{{to: &ch.confirms, first: tag, last: tag}}
	}
	b.submit(s, &c.slot, &c.tally)
}

// nextTag assigns the confirm tag of the publish that has just arrived. It returns 0 if the channel
// is not in confirm mode.
func (ch *channel) nextTag() uint64 {
	if ch.mode.Load() != modeConfirm {
		return 0
	}
	return ch.confirms.published.Add(1)
}

// endContent makes the channel ready for the next method.
func (ch *channel) endContent() {
	ch.releaseHeld()
	in := &ch.incoming
	properties := in.properties
	if cap(properties) > smallContent {
		properties = nil
	}
	*in = incoming{properties: properties, options: queueargs.PublishOptions{Producer: in.options.Producer[:0]}}
}

// unroutable handles a message that is routed to no queue. A mandatory message is returned to the
// client. In confirm mode the message is confirmed, whether or not it is mandatory.
func (ch *channel) unroutable(r *route, mandatory bool, tag uint64, properties, body []byte) {
	c := ch.conn
	ch.countUnroutable(r, mandatory)
	if mandatory {
		c.outbox.sendFrames(c.appendReturn(nil, ch.number, r, properties, body))
	}
	if tag != 0 {
		c.outbox.mu.Lock()
		ch.confirms.markConfirmed(tag, tag, false)
		c.counts.Confirm++
		c.outbox.putConfirms(&ch.confirms)
		c.outbox.mu.Unlock()
	}
}

func (ch *channel) countUnroutable(r *route, mandatory bool) {
	if counts := ch.conn.tally.of(ch); mandatory {
		counts.ReturnUnroutable++
	} else {
		counts.DropUnroutable++
	}
	ch.noteUnroutable(r)
}

// appendReturn appends basic.return with its content.
func (c *connection) appendReturn(dst []byte, channel uint16, r *route, properties, body []byte) []byte {
	properties, _ = entry.CutBCC(properties)
	dst = amqp.AppendReturn(dst, channel, amqp.CodeNoRoute, amqp.ReplyName(amqp.CodeNoRoute), r.exchange, r.key)
	return amqp.AppendContent(dst, channel, c.frameMax, properties, body)
}
