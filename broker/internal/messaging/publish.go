package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// This file takes a publish from its first part to the buffers of its groups. The protocol calls BeginPublish, then
// SetProperties, and then AddBody for each piece of the body. The body takes one of four ways:
//
//	the body                             is collected in              and goes on through
//	is empty, or comes in one piece      nothing                      enqueue
//	comes in pieces, for one group       its own op, after the head   enqueueAssembled
//	comes in pieces, for several groups  a plain slice                enqueue
//	comes in pieces, and is not needed   nothing                      enqueue, which only counts it
//
// The method assemble chooses among the last three, and has the exact conditions. The variable "tag" is always a
// publish's confirm tag, and is 0 if the channel has no confirms.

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

// Expects returns the part of a publish that must come next. For the body, it also returns the received
// and the announced size in bytes.
func (p *Publisher) Expects() (next Part, got, size uint64) {
	return p.incoming.expects, p.incoming.got, p.incoming.size
}

// BeginPublish looks up the route at once, so that a bad publish is refused before its body is read. A
// mandatory message is returned if it reaches no queue. The methods of a publish keep none of their
// arguments. After an error in one of them, the channel must fail. REQUIRES: the channel expects NoPart.
func (p *Publisher) BeginPublish(exchange, key []byte, mandatory bool) error {
	c := p.parts
	c.alarm.expectPublish()
	// Submit the buffered acks that free deduplication keys, because this publish may use such a key again.
	c.submitter.flushFreedKeys()
	r, err := p.parts.verifier.Find(exchange, key, p.isAnswered())
	if err != nil {
		p.tracer.traceRefusal(exchange, key, nil, err)
		return err
	}
	in := &p.incoming
	// A publish is late if its connection is closing. Such a publish is never returned as unroutable.
	in.expects, in.mandatory, in.Route = PropertiesPart, mandatory && !p.late, r
	return nil
}

// SetRetained says whether the protocol keeps the begun publish for later subscribers, as MQTT does with a retained
// message. Such a message is not reported to the operator if it reaches no queue. REQUIRES: the channel expects
// PropertiesPart.
func (p *Publisher) SetRetained(retained bool) { p.incoming.retained = retained }

// Finder finds the queues of one message by a protocol's own rules.
type Finder = routing.Finder

// SetFinder gives the begun publish other rules for finding its queues, unless f is nil. Such a route is not cached.
// REQUIRES: the channel expects PropertiesPart.
func (p *Publisher) SetFinder(f Finder) { p.incoming.Finder = f }

// IsRouted reports whether a publish with this key can reach a queue, or returns the error of BeginPublish. The
// result is also true if the route depends on more than the key, as with a federated exchange.
func (p *Publisher) IsRouted(exchange, key []byte) (bool, error) {
	r, err := p.parts.verifier.Find(exchange, key, p.isAnswered())
	return err == nil && (r.Varies || len(r.Targets) > 0), err
}

// SetProperties takes a publish's properties, in their stored form, and the size of its body in bytes.
// If the size is 0, the publish is complete. REQUIRES: the channel expects PropertiesPart, and the
// properties are well-formed.
func (p *Publisher) SetProperties(properties amqp.RawProperties, size uint64) error {
	return p.SetPropertiesWith(properties, nil, size)
}

// SetPropertiesWith is like SetProperties, for a message of AMQP 1.0. The sections are what its client has sent besides
// the body: see entry.Content.Sections.
func (p *Publisher) SetPropertiesWith(properties amqp.RawProperties, sections []byte, size uint64) error {
	r := p.incoming.Route
	err := p.takeProperties(properties, sections, size)
	if err != nil {
		p.tracer.traceRefusal(r.Exchange, r.Key, properties, err)
	}
	return err
}

// takeProperties does the work of SetPropertiesWith. The reader may wait here, for the publish's final route.
func (p *Publisher) takeProperties(properties amqp.RawProperties, sections []byte, size uint64) (err error) {
	in := &p.incoming
	if limit := p.parts.broker.maxMessageSize; size > uint64(limit) {
		return amqp.PreconditionFailed("message size %d is larger than configured max size %d", size, limit)
	}
	if properties, err = p.withReplyQueue(properties); err != nil {
		return err
	}
	if err := p.checkProperties(properties); err != nil {
		return err
	}
	if err := p.takeOptions(properties); err != nil {
		return err
	}
	if in.Options.HasLimitHeader {
		if properties, err = p.takeLimitHeader(properties); err != nil {
			return err
		}
	}
	var extraKeys, bcc []string // the further routing keys in CC and BCC, and those in BCC alone
	if in.Options.Rewrites {
		if properties, extraKeys, bcc, err = rewriteHeaders(properties); err != nil {
			return err
		}
	}
	if p.isBridged() || (in.Options.IsReload && len(in.Route.Exchange) == 0) { // The message must reach only the named queue.
		extraKeys = nil
	}
	if in.Options.MayDelay {
		p.noteDelay(properties)
	}
	// The route of BeginPublish knew only the exchange and the key, and this broker's topology may have been outdated.
	if err := p.parts.verifier.Complete(&in.Publish, extraKeys, properties, p.isAnswered()); err != nil {
		return err
	}
	in.forEachQueue = p.retryMayNeedNewQueue()
	var hidden amqp.RawProperties
	if in.Options.IsReload {
		hidden = hiddenOfReload(properties)
		if properties, err = p.takeReloadHeader(properties); err != nil {
			return err
		}
	}
	properties = p.storedForm(properties, sections, bcc)
	if hidden != nil {
		properties = properties.AppendWithHidden(nil, hidden)
	}
	in.size, in.got = size, 0
	if size == 0 {
		return p.enqueue(properties, nil)
	}
	in.expects = BodyPart
	in.properties = append(in.properties[:0], properties...)
	p.holdContent()
	return nil
}

// takeOptions reads the headers that are options for the broker, such as the producer's sequence number.
func (p *Publisher) takeOptions(properties amqp.RawProperties) error {
	c, options := p.parts, &p.incoming.Options
	if err := p.incoming.parseOptions(c.broker.quorums.Load(), properties); err != nil {
		return err
	}
	// No failover may undo these publishes. After the confirm, a link acks the message at its source, whether it runs here
	// or in another cluster. And an MQTT session records that its message of QoS 2 is stored, and ignores a repeat.
	if c.isLink || (options.Sequence > 0 && c.producers.isNamedByBroker(options.Producer)) {
		options.MinQuorum = c.broker.quorums.Load().Stronger(options.MinQuorum, replicate.QuorumMajority)
	}
	return nil
}

// storedForm returns the properties as the queues store them. REQUIRES: the publish has its final route.
func (p *Publisher) storedForm(properties amqp.RawProperties, sections []byte, bcc []string) amqp.RawProperties {
	// A consumer may publish a result with the properties that it has received. With the producer's headers, the
	// result would be dropped as a retry. An unroutable message keeps them, because they tell its producer which
	// publish is returned.
	if p.incoming.Options.Sequence > 0 && len(p.incoming.Route.Targets) > 0 {
		properties = p.parts.rewriter.withoutProducer(properties)
	}
	if p.isBridged() {
		properties = p.takeBridgeHeader(properties) // Restore the message's original exchange, key and delivery count.
	}
	if stamps := p.parts.broker.stamps; stamps != nil && !p.parts.bridge { // A migration's messages have the old broker's.
		properties = stamps.Apply(properties)
	}
	if p.incoming.Options.MayDelay {
		properties = p.takeDelay(properties)
	}
	if sections != nil {
		properties = p.parts.rewriter.withSections(properties, sections)
	}
	if served := p.incoming.Route.Served; served != "" {
		bcc = append(bcc, served)
	}
	return withBCC(properties, bcc)
}

// AddBody takes the next piece of a publish's body. The last piece completes the publish, and the
// connection's next Flush submits it. REQUIRES: the channel expects BodyPart, and the piece does not
// exceed the announced size.
func (p *Publisher) AddBody(piece []byte) error {
	in := &p.incoming
	got := in.got + uint64(len(piece))
	if in.got == 0 && got == in.size {
		return p.enqueue(in.properties, piece)
	}
	if in.got == 0 {
		p.assemble()
	}
	in.got = got
	p.parts.holding.touch()
	if in.large > 0 {
		p.parts.holding.countArrived(len(piece))
	}
	if in.assembled != nil { // It is nil if the body is not needed: see assemble.
		in.grow(len(piece))
		in.assembled = append(in.assembled, piece...)
		p.holdContent()
	}
	if got < in.size {
		return nil
	}
	return p.endBody()
}

// endBody enqueues a publish whose body has arrived in pieces.
func (p *Publisher) endBody() error {
	in := &p.incoming
	// A huge body (at least hugeContent) must count toward the broker's memory without a break, or other clients would
	// take its room. But the enqueue below frees the body's reservation of in.large bytes, and may then wait before
	// groupBuffer.submit counts them again. So count the body a second time until this call returns. For a smaller
	// body, these two calls do nothing.
	p.parts.broker.held.addHuge(in.large)
	defer p.parts.broker.held.removeHuge(in.large)
	if in.target != nil { // The body was assembled inside its op.
		p.enqueueAssembled()
		return nil
	}
	return p.enqueue(in.properties, in.assembled)
}

// assemble prepares for a body in several pieces. If the message goes to one group, the body is assembled
// directly after the head of its op, so that the op can be submitted without copying the body again.
func (p *Publisher) assemble() {
	in := &p.incoming
	if in.size >= largeContent {
		in.reserved = p.parts.holding.awaitContents(int(in.size), p.parts.cpu, p.parts.outbox)
		in.large = int(in.size)
	}
	isDropped := len(in.Route.Targets) == 0 && !in.mandatory && p.tracer.scope() == nil
	// Only enqueue can add a publish to a transaction, refuse it because of its route, or keep it as an entrant.
	needsEnqueue := p.mode.Load() == modeTx || in.Unrefreshed || in.Route.Relocating || p.entersHistory(in.Route)
	switch {
	case isDropped: // The message is only counted, so its body is not needed.
	case len(in.Route.Targets) == 1 && !needsEnqueue:
		in.target = &in.Route.Targets[0]
		in.assembled = p.appendOrigin(raftgroup.TakeOps(), in.Route, in.target)
		in.assembled = in.Options.AppendPublish(
			in.assembled, in.target.Queues, in.Route.Exchange, in.Route.Key, in.properties, int(in.size))
	default:
		in.assembled = make([]byte, 0, min(in.size, flushBytes))
	}
}

// appendOrigin appends the ops that precede the enqueue of the arriving publish. They name its idempotent producer
// and the deduplicating exchanges that it has passed.
func (p *Publisher) appendOrigin(ops []byte, r *routing.Route, t *routing.Target) []byte {
	// IsAhead means that the publish is submitted while this broker is still checking that its topology is current. If
	// the route then turns out to lack a new queue, the publish fails, and the client retries it with the same sequence
	// number. A group normally records that number once for all its queues, so it would drop the retry as a duplicate,
	// and the new queue would never get the message. This op makes each queue record the number itself, so only the
	// queues that have the message drop the retry.
	if p.incoming.forEachQueue || (p.incoming.Unproved.IsAhead() && p.incoming.Options.Sequence > 0) {
		ops = queue.AppendForEachQueue(ops)
	}
	return append(p.parts.producers.appendProducer(ops, &p.incoming.Options, r, t), r.Deduplicated...)
}

// enqueue appends a complete message to the buffers of its queues' groups, or to the channel's transaction. It returns
// an error only if that transaction has grown too large.
func (p *Publisher) enqueue(properties, body []byte) error {
	in, c := &p.incoming, p.parts
	r := c.router.Follow(in.Route) // A queue may have been relocated while the message arrived.
	p.releaseHeld()
	defer p.endContent()
	c.tally.published(p.counts, r, in.size)
	tag := p.nextTag()
	if p.tracer.isTapped() {
		p.tracer.tracePublish(in, p.transactions.open, r, tag, properties, body)
	}
	// Without confirms, no nack can report an unrefreshed publish. But some replies promise all earlier publishes, as
	// STOMP's receipt does. So note the publish for Connection.TakeUnrefreshed, which the protocol calls before those.
	if in.Unrefreshed && p.mode.Load() == modePlain {
		c.producers.noteUnrefreshed()
	}
	mayBeRetried := tag != 0 || in.Options.Sequence > 0
	switch {
	case p.mode.Load() == modeTx:
		if len(r.Targets) == 0 {
			p.countUnroutable(r, in.mandatory)
		}
		return p.transactions.open.publish(p, r, properties, body)
	case len(r.Targets) == 0:
		p.unroutable(r, in.mandatory, tag, properties, body)
	case in.Unrefreshed && mayBeRetried:
		// The route may lack a queue, so the publish must not be confirmed. Nor may a group store its sequence number:
		// that group would drop the client's retry as a duplicate, also for the missed queue.
		c.inFlight.failPublish(&p.confirms, tag)
	case r.Relocating && mayBeRetried:
		// Only a closing connection gets here: others have waited for the relocation in Router.Follow. The new group may
		// have copied the producers' sequence numbers already. It would then lack this one, and would store a retry a
		// second time. For that reason the old group refuses such a publish when it applies the op. But with an ack
		// quorum below the majority, the client would have its confirm by then.
		c.inFlight.failPublish(&p.confirms, tag)
	default:
		p.enqueueToTargets(r, tag, properties, body)
	}
	return nil
}

// enqueueToTargets appends the arriving publish to the buffer of each of its groups.
func (p *Publisher) enqueueToTargets(r *routing.Route, tag uint64, properties, body []byte) {
	in := &p.incoming
	var shared *sharedConfirm // collects the outcomes of several groups for one confirm
	if tag != 0 && len(r.Targets) > 1 {
		shared = &sharedConfirm{left: len(r.Targets), possible: len(r.Targets), storing: len(r.Targets)}
	}
	for i := range r.Targets {
		t := &r.Targets[i]
		b := bufferOf(t)
		if tag != 0 {
			b.useQuorum(b.quorumFor(t, in.Options.MinQuorum))
		}
		b.enqueue(p, r, t, properties, body)
		if tag != 0 {
			b.confirmTo(&p.confirms, r.Counts, tag, in.mandatory, shared)
		}
		if t.IsEarly(tag, r, &in.Options, p.parts.isLink) {
			b.early++
		}
		b.flushIfFull()
	}
}

// enqueueAssembled is like enqueue, for a message whose body was assembled inside its op.
func (p *Publisher) enqueueAssembled() {
	in, c := &p.incoming, p.parts
	body := in.assembled[len(in.assembled)-int(in.size):]
	if r := c.router.Follow(in.Route); r != in.Route {
		// A relocation has changed the route while the body arrived. So the op is outdated, and is encoded again.
		in.Route, in.target = r, nil
		_ = p.enqueue(in.properties, body) // It can't fail outside a transaction.
		return
	}
	b := bufferOf(in.target)
	a := assembledPublish{
		ops: in.assembled, unproved: in.Unproved, quorum: b.quorumFor(in.target, in.Options.MinQuorum),
		confirms: &p.confirms, exchange: in.Route.Counts, tag: p.nextTag(), mandatory: in.mandatory, delayed: in.Options.Delay.For > 0,
	}
	a.early = in.target.IsEarly(a.tag, in.Route, &in.Options, c.isLink)
	c.tally.published(p.counts, in.Route, in.size)
	if p.tracer.isTapped() {
		p.tracer.tracePublish(in, p.transactions.open, in.Route, a.tag, in.properties, body)
	}
	p.endContent()
	if len(a.ops) < ownSubmissionBytes {
		a.addTo(b)
	} else {
		a.submitAlone(b)
	}
}

// assembledPublish is a complete publish to one group, with its body inside its op.
type assembledPublish struct {
	ops       []byte
	unproved  routing.UnprovedRoute
	quorum    replicate.Quorum
	confirms  *confirms // of its channel
	exchange  *routing.ExchangeCounts
	tag       uint64
	mandatory bool
	delayed   bool
	early     bool // it may take effect before its fsync
}

// addTo lets the publish join the buffered ops of its group.
func (a *assembledPublish) addTo(b *groupBuffer) {
	if a.tag != 0 {
		b.useQuorum(a.quorum)
	}
	if b.ops == nil {
		b.ops = a.ops
	} else {
		b.ops = append(b.ops, a.ops...)
		raftgroup.GiveOps(a.ops)
	}
	b.published++
	b.delays = b.delays || a.delayed
	b.unproved.Add(a.unproved)
	b.markDirty()
	if a.tag != 0 {
		b.confirmTo(a.confirms, a.exchange, a.tag, a.mandatory, nil)
	}
	if a.early {
		b.early++
	}
	b.flushIfFull()
}

// submitAlone makes the publish a submission of its own, which saves a copy of the body.
func (a *assembledPublish) submitAlone(b *groupBuffer) {
	b.flush() // The buffered publishes are older, so they must be submitted first.
	s := &submission{Submission: gateway.Submission{Ops: a.ops, Delays: a.delayed, Early: a.early}}
	s.unproved.Add(a.unproved)
	if a.tag == 0 {
		s.NoTimeout = true // Without a confirm, the client would never learn of a loss.
	} else {
		s.WantsConfirm, s.Quorum = true, a.quorum
		s.confirms = []confirmRange{{to: a.confirms, exchange: a.exchange, first: a.tag, last: a.tag, mandatory: a.mandatory}}
	}
	b.submitAsReader(s)
}
