package amqp10server

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// The capabilities with which a client asks for a queue of its own.
const (
	temporaryQueue = "temporary-queue"
	volatileQueue  = "rabbitmq:volatile-queue" // for direct replies
)

// outgoing is the part of a link on which the client receives. The writer owns it.
type outgoing struct {
	large      transfer     // continues a large body
	gaps       convert.Gaps // of that body
	wasStopped bool         // other output has come within that body
}

// attachSource attaches a link on which the client receives. It returns the source for the answer, which after an error
// is nil, except as describeSource says.
func (l *link) attachSource(ctx context.Context, attach *amqp10.Fields) (answer []byte, err error) {
	var source amqp10.Fields
	attach[attachSource].Composite(&source)
	spec := messaging.ConsumerSpec{NoAck: l.presettled, Puller: sink{link: l}, Arguments: amqp.Table{}}
	if len(l.name) <= 255 {
		spec.Tag = l.name
	}
	for _, name := range [...]string{"priority", "consumer-timeout"} {
		if n, ok := amqp.Integer(convert.ToField(attach[attachProperties].Lookup("rabbitmq:" + name))); ok {
			spec.Arguments["x-"+name] = n
		}
	}
	var declares bool
	switch dynamic := source[terminusDynamic].IsTrue(); {
	case attach[attachRcvSettleMode].Or(0) == modeSecond:
		err = faultf(ofLink, "not-implemented", "rcv-settle-mode second is not supported")
	case !dynamic && string(source[terminusAddress].Bytes) == managementNode:
		l.manages = true
		l.presettled = true
		return attach[attachSource].Encoded(), nil
	case dynamic:
		spec.Queue, answer, err = l.makeSource(ctx, &source)
	default:
		spec.Queue, declares, err = l.findSource(ctx, &source)
		if err == nil {
			answer, err = l.describeSource(&source, &spec)
		}
	}
	if err != nil {
		return answer, err
	}
	l.acks = !spec.NoAck
	err = l.consume(ctx, spec)
	// A queue in a failed broker's memory exists until the cluster gives it up, and the consume waits for that.
	if declares && hasCode(err, amqp.CodeNotFound) {
		err = l.declareMissing(ctx, spec.Queue, &source)
		if err == nil {
			err = l.consume(ctx, spec)
		}
	}
	if err != nil {
		return nil, err
	}
	l.conn.receives = true
	l.spec = &spec
	if answer == nil {
		answer = dynamicTerminus(amqp10.Source, l.ReplyQueue(), volatileQueue)
	}
	return answer, nil
}

func (l *link) consume(ctx context.Context, spec messaging.ConsumerSpec) error {
	if err := l.conn.awaitMajority(ctx, spec.Queue); err != nil {
		return err
	}
	return l.finish(l.Consume(ctx, spec, func(string) {}))
}

// makeSource returns the queue of a dynamic source. The answer is nil for direct replies, which have no address yet.
func (l *link) makeSource(ctx context.Context, source *amqp10.Fields) (queue string, answer []byte, err error) {
	if err := refuseFilters(source[sourceFilter]); err != nil {
		return "", nil, err
	}
	if source[sourceCapabilities].Has(volatileQueue) {
		return "amq.rabbitmq.reply-to", nil, nil
	}
	if err := l.declareOwn(ctx, l.dynamicPrefix()); err != nil {
		return "", nil, err
	}
	return l.own, dynamicTerminus(amqp10.Source, l.own, temporaryQueue), nil
}

// findSource returns the queue of a source, and whether its address declares a missing queue. For an exchange, it
// binds a queue of the link's own.
func (l *link) findSource(ctx context.Context, source *amqp10.Fields) (queue string, declares bool, err error) {
	a, bad := l.addressIn(source)
	switch {
	case bad != nil:
		return "", false, bad
	case a.declares:
		return string(a.key), true, l.declareMissing(ctx, string(a.key), source)
	case a.isQueue:
		return string(a.key), false, nil
	case len(a.exchange) == 0 || bytes.HasPrefix(source[terminusAddress].Bytes, []byte("/exchanges/")):
		return "", false, faultf(ofLink, "invalid-field", "bad source %.200q: want /queues/QUEUE", source[terminusAddress].Bytes)
	case outlastsItsLink(source):
		return "", false, faultf(ofLink, "not-implemented",
			"a subscription to an exchange ends with its link: bind a durable queue, and use /queues/QUEUE")
	}
	b := topology.Binding{Vhost: l.conn.vhost, Source: string(a.exchange), RoutingKey: string(a.key)}
	if err := l.conn.Access().MayBind(b.Source, b.RoutingKey); err != nil {
		return "", false, err
	}
	if err := l.declareOwn(ctx, ""); err != nil {
		return "", false, err
	}
	b.Destination = l.own
	return l.own, false, l.finish(l.Declarer.Bind(ctx, b, func() {}))
}

// outlastsItsLink reports whether a source should collect messages while its client is away. Durability alone doesn't
// say so: shovels ask for it by default, with a source that expires with its session.
func outlastsItsLink(source *amqp10.Fields) bool {
	lasts := string(source[terminusExpiryPolicy].Bytes) == "never" || source[terminusTimeout].Or(0) > 0
	return lasts && source[terminusDurable].Or(0) > 0
}

// describeSource gives a stream's consumer its filters. It returns the source with the filters that apply.
//
// It returns that source also with the error for a stream's bad filter. Section 3.5.3 lets a client compare the
// filters of the answer with its own, and RabbitMQ's Java client reports that difference. The detach tells the others.
func (l *link) describeSource(source *amqp10.Fields, spec *messaging.ConsumerSpec) (answer []byte, err error) {
	var applied []byte
	mode := "move"
	switch _, notStream := l.FindStream(spec.Queue, users.Read); {
	case notStream == nil:
		mode = "copy"
		applied, err = applyFilters(source[sourceFilter], spec)
		spec.NoAck = true // An outcome changes nothing in a stream, and unsettled deliveries would have no bound.
	case l.browses(source) && l.conn.Catalog().HasQueue(spec.Queue):
		return nil, faultf(ofLink, "not-implemented",
			"only a stream has the distribution mode copy: this link would remove the queue's messages")
	default:
		if err := refuseFilters(source[sourceFilter]); err != nil {
			return nil, err
		}
	}
	released := amqp10.NewComposite(nil, amqp10.Released).End()
	b := amqp10.NewComposite(nil, amqp10.Source).Text(string(source[terminusAddress].Bytes))
	if l.own == "" {
		b = b.Uint(source[terminusDurable].Or(0)).Null(4)
	} else {
		b = b.Uint(0).Symbol("link-detach").Null(3) // durable, expiry-policy
	}
	b = b.Symbol(mode).Encoded(applied).Encoded(released) // distribution-mode, filter, default-outcome
	return b.Symbols("amqp:accepted:list", "amqp:rejected:list", "amqp:released:list", "amqp:modified:list").End(), err
}

// browses reports whether a link asks to leave a queue's messages to other consumers. A client of JMS asks for
// copies when it subscribes to a topic too, but consumes them.
func (l *link) browses(source *amqp10.Fields) bool {
	return string(source[sourceDistributionMode].Bytes) == "copy" && l.own == "" && !source[sourceCapabilities].Has("topic")
}

// dispose handles the client's disposition.
func (s *session) dispose(f *amqp10.Fields) error {
	if !f[dispositionIsReceiver].IsTrue() { // The client settles what it has sent.
		return nil
	}
	first := f[dispositionFirst].Or(0)
	last := f[dispositionLast].Or(first)
	settled := f[dispositionSettled].IsTrue()
	state := f[dispositionState]
	var details amqp10.Fields
	descriptor := state.Composite(&details)
	outcome := messaging.Returned
	switch {
	case int32(last-first) < 0:
		return faultf(ofSession, "invalid-field", "a disposition's last (%d) precedes its first (%d)", last, first)
	case descriptor == amqp10.Accepted:
		outcome = messaging.Acked
	case descriptor == amqp10.Rejected:
		outcome = messaging.Rejected
	case descriptor == amqp10.Modified && details[modifiedUndeliverableHere].IsTrue():
		outcome = messaging.Rejected
	case descriptor == amqp10.Modified && details[modifiedDeliveryFailed].IsTrue():
		outcome = messaging.Requeued
	case descriptor == amqp10.Modified, descriptor == amqp10.Released:
	case !isKnownState(state):
		return faultf(ofSession, "not-implemented", "a disposition has an unknown state: transactions are not supported over AMQP 1.0")
	case !settled: // This is no outcome yet.
		return nil
	}
	var annotations entry.Annotations
	var pause time.Duration
	if descriptor == amqp10.Modified {
		annotations = s.conn.annotationsIn(details[modifiedAnnotations])
		pause = s.conn.pauseIn(details[modifiedAnnotations])
	}
	for _, d := range s.unsettled.take(first, last) {
		d.link.Await()
		switch {
		case !d.link.IsOpen():
		case pause > 0 && outcome != messaging.Rejected:
			_ = d.link.RequeueAfter(d.tag, outcome, pause, annotations) // It fails as Settle does.
		case annotations != "":
			d.link.SettleAnnotated(d.tag, outcome, annotations)
		default:
			_ = d.link.Settle(d.tag, false, outcome) // It fails only for a delivery that has timed out.
		}
		if d.link.timedOut.Load() {
			s.conn.attention.Store(true) // The link may go on now.
		}
	}
	if settled {
		return nil
	}
	// The client waits for the broker to settle, and then relies on its outcome.
	if !s.conn.AwaitStored() {
		return forced("the broker can't promise that it has stored an outcome")
	}
	s.conn.sendFrame(s.frame(nil, amqp10.Disposition).Bool(false).Uint(first).Uint(last).Bool(true).Encoded(state.Encoded()).EndFrame())
	return nil
}

// pauseIn returns the time until the x-opt-delivery-time among an outcome's annotations, or 0.
func (c *connection) pauseIn(annotations amqp10.Value) time.Duration {
	v := annotations.Lookup("x-opt-delivery-time")
	at, isNumber := amqp.Integer(convert.ToField(v))
	if v.Kind == amqp10.Timestamp {
		at = v.Int()
	} else if !isNumber {
		return 0
	}
	return c.server.Transport.Service.Until(at)
}

// annotationsIn returns those annotations of an outcome that a queue can keep. It logs a connection's first loss.
func (c *connection) annotationsIn(v amqp10.Value) entry.Annotations {
	var kept []byte
	for r := v.Elements(); v.Kind == amqp10.Map && r.More(); {
		key, _ := r.Next().Text()
		value, encoded := r.NextEncoded()
		switch longer, fits := entry.AppendAnnotation(kept, key, encoded); {
		case !fits:
			c.warnOfAnnotation(key, "a message's annotations may have 8 KiB")
		case !convert.MayAnnotate(key, value):
			c.warnOfAnnotation(key, "it must be valid as a header, begin with x-, and not be one of the broker's own")
		default:
			kept = longer
		}
	}
	return entry.Annotations(kept)
}

func (c *connection) warnOfAnnotation(key []byte, why string) {
	if !c.hasWarned {
		c.hasWarned = true
		c.Log.Warn("an annotation of the outcome modified is dropped", "key", string(key[:min(len(key), maxName)]), "why", why)
	}
}

// releaseUnsettled gives the link's unsettled deliveries the default outcome that its source has announced.
// Otherwise each orderly detach would count as a failure of the messages that the client has only prefetched.
func (l *link) releaseUnsettled() {
	if l.detached || !l.acks {
		return
	}
	l.Await()
	l.ReleaseAtClose()
}

func (s sink) HasRoom() bool {
	o := &s.session.out
	if o.hasRoom() {
		return true
	}
	o.stopped = true
	return false
}

func (s sink) HasRoomForPiece() bool {
	o := &s.session.out
	if o.backlogBytes < maxBacklog {
		return true
	}
	o.stopped, s.wasStopped = true, true
	return false
}

func (s sink) Encode(d messaging.Delivery) []byte {
	const added = 1 << 10 // a guess for the header and the annotations
	m := messageOf(&d)
	head, gaps := convert.AppendDelivery(make([]byte, 0, len(d.Sections)+len(d.Properties)+len(d.Body)+added), &m, d.History())
	return gaps.AppendBody(head, d.Body)
}

func messageOf(d *messaging.Delivery) convert.Message {
	m := convert.Message{Exchange: d.Exchange, RoutingKey: d.RoutingKey, Properties: d.Properties, Sections: d.Sections, Body: d.Body}
	if d.LargeBody != nil {
		m.Body = d.LargeBody
	}
	return m
}

func (s sink) AppendCredit(dst []byte, count, credit uint32, drained bool) ([]byte, bool) {
	return s.appendFlow(dst, func(o *output) []byte { return o.appendCredit(dst, s.link, count, credit, drained) })
}

func (s sink) AppendActivity(dst []byte, count, credit uint32, isActive bool) ([]byte, bool) {
	return s.appendFlow(dst, func(o *output) []byte { return o.appendActivity(dst, s.link, count, credit, isActive) })
}

// appendFlow returns the callback's flow, which must follow the link's last transfer. It returns false if the flow must
// wait for that.
func (l *link) appendFlow(dst []byte, flow func(*output) []byte) ([]byte, bool) {
	o := &l.session.out
	if o.isWithinMessage() {
		if !slices.Contains(o.owed, l) {
			o.owed = append(o.owed, l)
		}
		return dst, false
	}
	if l.conn.closed.Load() {
		return dst, true
	}
	return flow(o), true
}

func (s sink) AppendDelivery(dst []byte, d messaging.Delivery) []byte {
	o := &s.session.out
	start := len(dst)
	t := o.beginDelivery(s.link)
	if s.acks {
		s.session.unsettled.add(delivered{t.id, s.link, d.Tag})
	}
	t.more = d.LargeBody != nil
	if t.more && d.IsEncoded { // The first piece begins the message, because rhea fails at a transfer without a payload.
		o.unfinished, s.large = s.link, t
		return dst
	}
	dst = o.appendHead(dst, t)
	payload := len(dst)
	var gaps convert.Gaps
	if !d.IsEncoded {
		m := messageOf(&d)
		dst, gaps = convert.AppendDelivery(dst, &m, d.History())
	}
	if t.more {
		o.unfinished = s.link
		s.large = transfer{link: s.link, id: t.id}
		s.gaps = gaps.Clone()
	} else {
		dst = gaps.AppendBody(dst, d.Body)
	}
	return o.endTransfer(dst, start, payload, t)
}

func (s sink) AppendPiece(dst, rest []byte, limit int) ([]byte, int) {
	o := &s.session.out
	n := min(len(rest), s.conn.frameSize-transferOverhead, limit)
	t := s.large
	s.large.first = false
	t.more = n < len(rest)
	head := o.appendHead(dst, t)
	frame := s.gaps.AppendBody(head, rest[:n])
	if !t.more {
		s.endLargeBody()
	}
	return o.endTransfer(frame, len(dst), len(head), t), n
}

// endLargeBody lets all go on that has waited for the body's last piece.
func (l *link) endLargeBody() {
	o := &l.session.out
	if l.wasStopped {
		l.conn.inOrder(0, o.resume)
	}
	o.unfinished, l.outgoing = nil, outgoing{}
}
