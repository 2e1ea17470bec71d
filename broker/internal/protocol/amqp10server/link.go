package amqp10server

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// The values of snd-settle-mode and rcv-settle-mode.
const (
	modeUnsettled = 0
	modeSettled   = 1
	modeMixed     = 2
	modeSecond    = 1
)

// maxName bounds what a link keeps of its name. A longer name is too long for a consumer's tag.
const maxName = 256

// link is a client's link. The reader owns it, except where its parts say otherwise.
type link struct {
	*messaging.Channel // nil if the link was refused early
	transport.Requests

	// These fields are constant once the link is attached.
	conn       *connection
	session    *session
	handle     uint32
	number     uint16 // the channel's
	name       string
	consumes   bool   // the client receives
	manages    bool   // the other end is the management node
	presettled bool   // all messages are settled by their sender
	acks       bool   // the client's outcomes reach a queue
	own        string // the queue that is deleted with the link, or ""

	detached bool                  // the broker has sent detach, and waits for the client's
	failure  atomic.Pointer[fault] // what another goroutine has found

	spec     *messaging.ConsumerSpec // nil unless the link has got a consumer
	timedOut atomic.Bool             // that consumer has ended: see timeout.go
	full     sync.Map                // the names of full queues, by the tags of publishes whose nacks are due

	incoming
	outgoing
	responder
}

// attach handles the client's attach. It answers even if it fails, because only an attached link can be refused.
func (s *session) attach(ctx context.Context, f *amqp10.Fields) (*link, error) {
	name := strings.ToValidUTF8(string(f[attachName].Bytes), "?")
	mode := f[attachSndSettleMode].Or(modeMixed)
	l := &link{
		conn:       s.conn,
		session:    s,
		name:       strings.Clone(name[:min(len(name), maxName)]),
		handle:     f[attachHandle].Or(maxLinks),
		consumes:   f[attachIsReceiver].IsTrue(),
		presettled: mode == modeSettled,
	}
	switch {
	case l.handle >= maxLinks:
		return nil, faultf(ofConnection, "connection:framing-error",
			"link handle value (%d) exceeds maximum link handle value (%d)", l.handle, maxLinks-1)
	case s.links[l.handle] != nil:
		return nil, faultf(ofSession, "session:handle-in-use", "handle %d is already associated with a link", l.handle)
	}
	s.links[l.handle] = l
	// The client's fields alias the input, which stays unchanged while the reader waits for a request.
	var source, target []byte
	err := l.openChannel()
	switch {
	case err != nil:
	case l.consumes:
		source, err = l.attachSource(ctx, f)
		target = f[attachTarget].Encoded()
		mode = modeUnsettled
		if l.presettled {
			mode = modeSettled
		}
	default:
		source = f[attachSource].Encoded()
		target, err = l.attachTarget(ctx, f)
	}
	showsFilters := l.consumes && source != nil // See describeSource.
	if err != nil && !showsFilters {            // Some clients see a refusal only if both ends are missing.
		source, target = nil, nil
	}
	s.conn.sendFrame(l.encodeAttach(name, uint8(mode), source, target))
	if err == nil && !l.consumes {
		s.sendFlow(l)
	}
	return l, err
}

// encodeAttach returns the broker's attach. The name is the client's whole one, and the mode is the sender's.
func (l *link) encodeAttach(name string, mode uint8, source, target []byte) []byte {
	b := l.session.frame(nil, amqp10.Attach).Text(name).Uint(l.handle).Bool(!l.consumes)
	b = b.Ubyte(mode).Ubyte(0) // snd-settle-mode, rcv-settle-mode
	b = b.Encoded(source).Encoded(target).Null(2)
	if l.consumes {
		b = b.Uint(0).Null(1) // initial-delivery-count
	} else {
		b = b.Null(1).Ulong(uint64(l.conn.server.MaxMessage))
	}
	if l.takesDelays() {
		b = b.Symbols("DELAYED_DELIVERY") // Without this offer, Qpid JMS refuses to send a delayed message.
	}
	if l.manages {
		properties, start := amqp10.BeginCompound(nil)
		properties = amqp10.AppendSymbol(properties, "paired")
		properties = amqp10.AppendBool(properties, true)
		b = b.Null(2).Encoded(amqp10.EndMap(properties, start, 1))
	}
	return b.EndFrame()
}

func (l *link) openChannel() (err error) {
	c := l.conn
	c.number++
	for c.number == 0 || c.numbers[c.number] { // The limits on sessions and links leave numbers free.
		c.number++
	}
	l.Channel, err = c.OpenChannel(c.number, sink{link: l})
	if err != nil {
		return err
	}
	l.number = c.number
	base.Put(&c.numbers, l.number, true)
	return nil
}

// finish takes the result of a request's method, waits for the request, and returns its error.
func (l *link) finish(err error) error { return l.Finish(l.Channel, err) }

// detach releases the link and sends detach, unless the broker has done so.
func (l *link) detach(ctx context.Context, f *fault, closed bool) {
	if l.detached {
		return
	}
	s := l.session
	s.release(ctx, l)
	l.conn.inOrder(0, func(dst []byte) []byte {
		s.out.dropBacklog(l)
		dst = s.frame(dst, amqp10.Detach).Uint(l.handle).Bool(closed).Encoded(f.encoded()).EndFrame()
		return s.out.resume(dst)
	})
}

// release requeues the links' unsettled messages, and deletes the queues that they own.
func (s *session) release(ctx context.Context, links ...*link) {
	var open []*link
	for _, l := range links {
		if !l.detached && l.Channel != nil {
			open = append(open, l)
		}
		l.detached = true
	}
	for _, l := range open {
		l.resetMessage()
		l.Await()
		if l.unconfirmed.Len() > 0 {
			s.conn.AwaitConfirms()
		}
		l.Close(func(dst []byte) []byte { return dst })
	}
	for _, l := range open {
		l.Await()
		l.Forget()
		delete(s.conn.numbers, l.number)
		if l.own != "" { // If this fails, the queue goes with the connection.
			_ = s.conn.Plain.Declarer.DeleteQueue(ctx, l.own, false, false, func(uint32) {})
			s.conn.Plain.Await()
		}
	}
	s.unsettled.dropDetached()
	s.conn.Resume() // The writer drops the deliveries that it holds back for these links.
}

// fail makes the reader end the link. Safe from any goroutine.
func (l *link) fail(f *fault) {
	l.failure.CompareAndSwap(nil, f)
	l.conn.callAttend()
}

// recheckRights ends each session with a sender that the user could no longer attach. Package messaging checks the
// receivers. It costs O(links).
func (c *connection) recheckRights() {
	for _, s := range c.sessions {
		if s == nil {
			continue
		}
		for _, l := range base.InKeyOrder(s.links) {
			if err := l.checkRights(); hasCode(err, amqp.CodeAccessRefused) {
				l.fail(c.explain(err))
			}
		}
	}
}

func (l *link) checkRights() (err error) {
	if !l.detached && l.target != nil && !l.target.bySubject {
		_, err = l.Publisher.IsRouted(l.target.exchange, l.target.key)
	}
	return err
}

// dynamicPrefix returns how RabbitMQ begins the name of a dynamic queue. A user's rights may depend on it.
func (l *link) dynamicPrefix() string {
	const tooLong = 150
	container := strings.ToValidUTF8(l.conn.container, "?")
	if len(container)+len(l.name) >= tooLong {
		return "amq.dyn.gen-"
	}
	return "amq.dyn-" + container + "-" + l.name + "-"
}

// declareOwn declares a queue with a generated name, which lasts as long as the link.
func (l *link) declareOwn(ctx context.Context, otherPrefix string) error {
	spec := declare.QueueSpec{Exclusive: true, SkipCounts: true, Arguments: amqp.Table{"x-queue-type": "classic"}}
	spec.ForSubscriber = l.consumes
	spec.OtherPrefix = otherPrefix
	return l.finish(l.Declarer.DeclareQueue(ctx, spec, func(q declare.QueueInfo) { l.own = q.Name }))
}

// declareMissing declares the queue of an address of version 1, unless it exists with any settings.
func (l *link) declareMissing(ctx context.Context, name string, terminus *amqp10.Fields) error {
	spec := declare.QueueSpec{Name: name, Passive: true, SkipCounts: true}
	err := l.finish(l.Declarer.DeclareQueue(ctx, spec, func(declare.QueueInfo) {}))
	if hasCode(err, amqp.CodeResourceLocked) { // Anybody may send to an exclusive queue. A consumer is refused later.
		return nil
	}
	if hasCode(err, amqp.CodeNotFound) {
		spec.Passive = false
		spec.Durable = terminus[terminusDurable].Or(0) > 0
		err = l.finish(l.Declarer.DeclareQueue(ctx, spec, func(declare.QueueInfo) {}))
	}
	if hasCode(err, amqp.CodePreconditionFailed) && l.conn.Catalog().HasQueue(name) { // Another client was faster.
		return nil
	}
	return err
}

// dynamicTerminus returns the source or the target that names a link's own queue.
func dynamicTerminus(descriptor uint64, queue, capability string) []byte {
	policy, start := amqp10.BeginCompound(nil)
	policy = amqp10.NewComposite(amqp10.AppendSymbol(policy, "lifetime-policy"), amqp10.DeleteOnClose).End()
	b := amqp10.NewComposite(nil, descriptor).Text(queueAddress(queue))
	b = b.Uint(0).Symbol("link-detach").Uint(0)               // durable, expiry-policy, timeout
	b = b.Bool(true).Encoded(amqp10.EndMap(policy, start, 1)) // dynamic, dynamic-node-properties
	if descriptor == amqp10.Source {
		b = b.Symbol("move").Null(3)
	}
	return b.Symbols(capability).End()
}

// sink implements messaging.Sink. The files outcomes.go and outgoing.go have its other methods.
type sink struct {
	transport.Unused
	*link
}

func (s sink) AppendCancelled(dst []byte, _ string) []byte {
	s.fail(faultf(ofLink, "resource-deleted", "the queue is deleted, or the consumer has held a message beyond its timeout"))
	return dst
}

func (s sink) AppendClose(dst []byte, e *amqp.Error) []byte {
	f := faultOf(e)
	if e.Code == amqp.CodeAccessRefused { // The link has lost its right to read. The session's other links go on.
		f.scope = ofLink
	}
	s.fail(f)
	return dst
}
