package messaging

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

const (
	// A message of at least ownSubmissionBytes that arrives in pieces becomes a submission of its own,
	// instead of being appended to the group's other ops.
	ownSubmissionBytes = 64 << 10
)

// Part is the part of a publish that a channel expects next.
type Part uint8

// A publish consists of BeginPublish, SetProperties, and as many calls of AddBody as its body needs.
const (
	NoPart Part = iota
	PropertiesPart
	BodyPart
)

// incoming is a channel's partly received publish. A body in one piece is not stored here: it is
// copied straight from the input to the ops of its groups. The connection's reader owns this struct.
type incoming struct {
	routing.Publish // the next publish reuses the slice Options.Producer

	expects   Part
	mandatory bool
	retained  bool // see SetRetained
	// properties is a copy, and includes the BCC keys (see withBCC). Its
	// memory is reused.
	properties []byte
	size, got  uint64 // announced and received size of the body, in bytes

	// The slice incoming.assembled holds the pieces of the body that have been received so far.
	// If incoming.target is set, the slice holds the ops for that target, with the body at their end.
	assembled []byte
	target    *routing.Target

	held  int // bytes counted in heldMemory
	large int // equals incoming.size if the size is at least largeContent; otherwise 0
	// The flag reserved is true if memory was reserved for a large content: see awaitContents.
	reserved bool
}

// dropContent discards the partly received publish.
func (ch *Channel) dropContent() {
	ch.releaseHeld()
	ch.incoming = incoming{}
}

// holdContent adds the memory of the partly received publish to the connection's held memory.
func (ch *Channel) holdContent() {
	in := &ch.incoming
	if now := cap(in.properties) + cap(in.assembled) + in.RouteBytes; now > smallContent && now != in.held {
		ch.conn.holding.addPartial(now - in.held)
		in.held = now
	}
}

// releaseHeld releases the held memory of a publish that is complete or dropped.
func (ch *Channel) releaseHeld() {
	in := &ch.incoming
	if in.held > 0 {
		ch.conn.holding.removePartial(in.held)
		in.held = 0
	}
	if in.large > 0 {
		ch.conn.holding.freeContents(in.large, in.reserved)
		in.large = 0
	}
}

// Expects returns the part of a publish that must come next. For the body, it also returns the received
// and the announced size in bytes.
func (ch *Channel) Expects() (next Part, got, size uint64) {
	return ch.incoming.expects, ch.incoming.got, ch.incoming.size
}

// BeginPublish looks up the route at once, so that a bad publish is refused before its body is read. A
// mandatory message is returned if it reaches no queue. The methods of a publish keep none of their
// arguments. After an error in one of them, the channel must fail. REQUIRES: the channel expects NoPart.
func (ch *Channel) BeginPublish(exchange, key []byte, mandatory bool) error {
	c := ch.conn
	c.WillPublish()
	c.submitter.flushFreedKeys()
	r, err := ch.conn.verifier.Find(exchange, key, ch.mode.Load() != modePlain)
	if err != nil {
		ch.traceRefusal(exchange, key, nil, err)
		return err
	}
	in := &ch.incoming
	in.expects, in.mandatory, in.Route = PropertiesPart, mandatory && !ch.late, r
	return nil
}

// SetRetained says whether the protocol keeps the begun publish for later subscribers. Such a message needs no
// attention if it reaches no queue. REQUIRES: the channel expects PropertiesPart.
func (ch *Channel) SetRetained(retained bool) { ch.incoming.retained = retained }

// IsRouted reports whether a publish with this key can reach a queue, or returns the error of BeginPublish.
// A route that depends on more than the key counts, as with a federated exchange.
func (ch *Channel) IsRouted(exchange, key []byte) (bool, error) {
	r, err := ch.conn.verifier.Find(exchange, key, ch.mode.Load() != modePlain)
	return err == nil && (r.Varies || len(r.Targets) > 0), err
}

// keepOptions stores a copy of o, because o.Producer points into the protocol's input.
func (in *incoming) keepOptions(o queueargs.PublishOptions) {
	if o.Sequence > 0 {
		o.Producer = append(in.Options.Producer[:0], o.Producer...)
	} else {
		o.Producer = in.Options.Producer[:0]
	}
	in.Options = o
}

// SetProperties takes a publish's properties, in their stored form, and the size of its body in bytes.
// If the size is 0, the publish is complete. REQUIRES: the channel expects PropertiesPart, and the
// properties are well-formed.
func (ch *Channel) SetProperties(properties amqp.RawProperties, size uint64) error {
	return ch.SetPropertiesWith(properties, nil, size)
}

// SetPropertiesWith is like SetProperties, for a message that has entry.Content.Sections.
func (ch *Channel) SetPropertiesWith(properties amqp.RawProperties, sections []byte, size uint64) error {
	r := ch.incoming.Route
	err := ch.takeProperties(properties, sections, size)
	if err != nil {
		ch.traceRefusal(r.Exchange, r.Key, properties, err)
	}
	return err
}

func (ch *Channel) takeProperties(properties amqp.RawProperties, sections []byte, size uint64) (err error) {
	in, c := &ch.incoming, ch.conn
	if size > uint64(c.service.config.MaxMessageSize) {
		return amqp.PreconditionFailed("message size %d is larger than configured max size %d", size, c.service.config.MaxMessageSize)
	}
	if properties, err = ch.withReplyQueue(properties); err != nil {
		return err
	}
	if err := ch.checkProperties(properties); err != nil {
		return err
	}
	options, err := c.service.quorums.Load().ParseHeaders(properties)
	if err != nil {
		return err
	}
	if c.isLink { // A link acks its source after the confirm.
		options.MinQuorum = c.service.quorums.Load().Stronger(options.MinQuorum, replicate.QuorumMajority)
	}
	in.keepOptions(options)
	if options.Sequence > 0 {
		properties = c.publisher.withoutLinkProducer(properties, options.Producer)
	}
	var more, bcc []string
	if options.Rewrites {
		if properties, more, bcc, err = rewriteHeaders(properties); err != nil {
			return err
		}
	}
	if c.bridge && len(in.Route.Exchange) == 0 {
		more = nil
	}
	if err := c.verifier.Complete(&in.Publish, more, properties, ch.mode.Load() != modePlain); err != nil {
		return err
	}
	if c.bridge && len(in.Route.Exchange) == 0 {
		properties = ch.takeBridgeHeader(properties)
	}
	if options.MayDelay {
		properties = ch.takeDelay(properties)
	}
	if sections != nil {
		properties = c.publisher.withSections(properties, sections)
	}
	properties = withBCC(properties, bcc)
	in.size, in.got = size, 0
	if size == 0 {
		return ch.enqueue(properties, nil)
	}
	in.expects = BodyPart
	in.properties = append(in.properties[:0], properties...)
	ch.holdContent()
	return nil
}

// AddBody takes the next piece of a publish's body. The last piece completes the publish, and the
// connection's next Flush submits it. REQUIRES: the channel expects BodyPart, and the piece does not
// exceed the announced size.
func (ch *Channel) AddBody(piece []byte) error {
	in := &ch.incoming
	got := in.got + uint64(len(piece))
	if in.got == 0 && got == in.size {
		return ch.enqueue(in.properties, piece)
	}
	if in.got == 0 {
		ch.assemble()
	}
	in.got = got
	ch.conn.holding.touch()
	if in.large > 0 {
		ch.conn.holding.countArrived(len(piece))
	}
	if in.assembled != nil {
		in.grow(len(piece))
		in.assembled = append(in.assembled, piece...)
		ch.holdContent()
	}
	if got < in.size {
		return nil
	}
	// Keep the memory reserved between the last piece and the submission.
	ch.conn.service.held.addHuge(in.large)
	defer ch.conn.service.held.removeHuge(in.large)
	if in.target != nil {
		ch.enqueueAssembled()
		return nil
	}
	return ch.enqueue(in.properties, in.assembled)
}

// assemble prepares for a body in several pieces. If the message goes to one group, the body is assembled
// directly after the head of its op, so that the op can be submitted without copying the body again.
func (ch *Channel) assemble() {
	in := &ch.incoming
	if in.size >= largeContent {
		in.reserved = ch.conn.holding.awaitContents(int(in.size), &ch.conn.cpu, &ch.conn.outbox)
		in.large = int(in.size)
	}
	switch {
	case len(in.Route.Targets) == 0 && !in.mandatory && ch.scope() == nil:
		// The message will be counted and dropped, so its body is not needed.
	case len(in.Route.Targets) == 1 && ch.mode.Load() != modeTx && !in.Unrefreshed:
		in.target = &in.Route.Targets[0]
		in.assembled = ch.appendOrigin(raftgroup.TakeOps(), in.Route, in.target)
		in.assembled = in.Options.AppendPublish(
			in.assembled, in.target.Queues, in.Route.Exchange, in.Route.Key, in.properties, int(in.size))
	default:
		in.assembled = make([]byte, 0, min(in.size, flushBytes))
	}
}

// appendOrigin appends the ops that precede the enqueue of the arriving publish.
func (ch *Channel) appendOrigin(ops []byte, r *routing.Route, t *routing.Target) []byte {
	if ch.incoming.Unproved.IsAhead() && ch.incoming.Options.Sequence > 0 {
		ops = queue.AppendForEachQueue(ops)
	}
	return append(ch.conn.publisher.appendProducer(ops, &ch.incoming.Options, r, t), r.Deduplicated...)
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
func (ch *Channel) enqueue(properties, body []byte) error {
	in, c := &ch.incoming, ch.conn
	r, mandatory, options := c.router.Follow(in.Route), in.mandatory, &in.Options
	ch.releaseHeld()
	defer ch.endContent()
	c.tally.published(ch, r, in.size)
	tag := ch.nextTag()
	if c.service.isTapped() {
		ch.tracePublish(r, tag, properties, body)
	}
	if in.Unrefreshed && ch.mode.Load() == modePlain {
		c.publisher.noteUnrefreshed() // It is delivered all the same.
	}
	switch {
	case ch.mode.Load() == modeTx:
		if len(r.Targets) == 0 {
			ch.countUnroutable(r, mandatory)
		}
		return ch.tx.publish(ch, r, properties, body)
	case len(r.Targets) == 0:
		ch.unroutable(r, mandatory, tag, properties, body)
		return nil
	case in.Unrefreshed && (options.Sequence > 0 || tag != 0): // A group would take the retry of a stored number for a duplicate.
		c.inFlight.failPublish(ch, tag)
		return nil
	case r.Relocating && (options.Sequence > 0 || tag != 0):
		ch.refuseLate(tag)
		return nil
	}
	var shared *sharedConfirm
	if tag != 0 && len(r.Targets) > 1 {
		shared = &sharedConfirm{left: len(r.Targets), possible: len(r.Targets)}
	}
	for i := range r.Targets {
		t := &r.Targets[i]
		b := bufferOf(t)
		b.prepare(tag != 0, b.quorumFor(t, options.MinQuorum), options.Delay.For > 0)
		b.enqueue(ch, r, t, properties, body)
		if tag != 0 {
			b.confirmTo(ch, tag, mandatory, shared)
		}
		if t.IsEarly(tag, r, options, c.isLink) {
			b.early++
		}
		if len(b.ops) >= flushBytes {
			b.flush()
		}
	}
	return nil
}

// refuseLate refuses a publish of a closing connection, which can't wait for a relocation. The queue's next
// group may have taken the queue's records already, and would then not recognize the retry. A sealed queue
// refuses such a publish too, but a weak ack quorum would have confirmed it by then.
func (ch *Channel) refuseLate(tag uint64) { ch.conn.inFlight.failPublish(ch, tag) }

// enqueueAssembled submits a message whose body was assembled inside its op. A small message is not
// submitted at once, but is appended to the group's other ops.
func (ch *Channel) enqueueAssembled() {
	in, c := &ch.incoming, ch.conn
	if r := c.router.Follow(in.Route); r != in.Route {
		in.Route, in.target = r, nil
		body := in.assembled[len(in.assembled)-int(in.size):]
		_ = ch.enqueue(in.properties, body) // It can't fail outside a transaction.
		return
	}
	b, ops := bufferOf(in.target), in.assembled
	quorum := b.quorumFor(in.target, in.Options.MinQuorum)
	tag, mandatory := ch.nextTag(), in.mandatory
	unproved := in.Unproved
	delayed, early := in.Options.Delay.For > 0, in.target.IsEarly(tag, in.Route, &in.Options, c.isLink)
	c.tally.published(ch, in.Route, in.size)
	if c.service.isTapped() {
		ch.tracePublish(in.Route, tag, in.properties, ops[len(ops)-int(in.size):])
	}
	ch.endContent()
	if len(ops) < ownSubmissionBytes {
		b.prepare(tag != 0, quorum, delayed)
		if b.ops == nil {
			b.ops = ops
		} else {
			b.ops = append(b.ops, ops...)
			raftgroup.GiveOps(ops)
		}
		b.published++
		b.unproved.Add(unproved)
		b.markDirty()
		if tag != 0 {
			b.confirmTo(ch, tag, mandatory, nil)
		}
		if early {
			b.early++
		}
		if len(b.ops) >= flushBytes {
			b.flush()
		}
		return
	}
	b.flush()
	// A publish without a confirm must not time out: its client would never learn of the loss.
	s := &submission{Submission: gateway.Submission{
		Ops: ops, NoTimeout: tag == 0, WantsConfirm: tag != 0, Delays: delayed, Early: early,
	}}
	s.unproved.Add(unproved)
	if tag != 0 {
		s.Quorum, s.confirms = quorum, []confirmRange{{to: ch, first: tag, last: tag, mandatory: mandatory}}
	}
	b.submitAsReader(s)
}

// nextTag assigns the confirm tag of the publish that has just arrived. It returns 0 if the channel
// is not in confirm mode.
func (ch *Channel) nextTag() uint64 {
	if ch.mode.Load() != modeConfirm {
		return 0
	}
	return ch.published.Add(1)
}

// endContent makes the channel ready for the next request.
func (ch *Channel) endContent() {
	ch.releaseHeld()
	in := &ch.incoming
	properties, producer := in.properties, in.Options.Producer[:0]
	*in = incoming{}
	in.Options.Producer = producer
	if cap(properties) <= smallContent {
		in.properties = properties
	}
}

// unroutable handles a message that is routed to no queue. A mandatory message is returned to the
// client. In confirm mode the message is confirmed, whether or not it is mandatory, unless it is unrefreshed.
func (ch *Channel) unroutable(r *routing.Route, mandatory bool, tag uint64, properties, body []byte) {
	c := ch.conn
	ch.countUnroutable(r, mandatory)
	if mandatory && (tag == 0 || !ch.incoming.Unrefreshed) { // A nack must not come with the claim that no queue is bound.
		returned := ch.appendReturn(nil, r, properties, body) // The body may be large, so encode it without the lock.
		c.Send(func(dst []byte) []byte { return append(dst, returned...) })
	}
	if tag != 0 {
		c.inFlight.confirmUnroutable(ch, tag, ch.incoming.Unrefreshed)
	}
}

func (ch *Channel) countUnroutable(r *routing.Route, mandatory bool) {
	counts := ch.conn.tally.of(ch)
	if mandatory {
		counts.ReturnUnroutable++
	} else {
		counts.DropUnroutable++
	}
	ch.noteUnroutable(r)
}

// appendReturn appends a returned message.
func (ch *Channel) appendReturn(dst []byte, r *routing.Route, properties, body []byte) []byte {
	properties = entry.Visible(properties)
	return ch.sink.AppendReturn(dst, entry.Content{Exchange: r.Exchange, RoutingKey: r.Key, Properties: properties, Body: body})
}
