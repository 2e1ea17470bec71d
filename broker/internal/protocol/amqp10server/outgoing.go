package amqp10server

import (
	"context"
	"slices"
	"sort"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/topology"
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
	large transfer     // continues a large body
	gaps  convert.Gaps // of that body
}

// unsettled maps a session's delivery ids to the deliveries of its links' channels. The writer adds, and the reader removes.
// A map would cost a twentieth of the broker's time, so it is a list that is searched.
type unsettled struct {
	sync.Mutex
	list    []delivered // Invariant: the ids ascend, counted from the first one.
	settled int         // the entries without a link; they are at most half of the list
	taken   []delivered // owned by the reader
}

type delivered struct {
	id   uint32
	link *link
	tag  uint64
}

// add notes the latest delivery. It forgets deliveries whose ids have come round again.
func (u *unsettled) add(d delivered) {
	u.Lock()
	defer u.Unlock()
	for len(u.list) > 0 && d.id-u.list[0].id <= u.list[len(u.list)-1].id-u.list[0].id {
		u.list[0].link = nil
		u.compact()
	}
	u.list = append(u.list, d)
}

// take removes the deliveries first…last. The result is valid until the next call.
func (u *unsettled) take(first, last uint32) []delivered {
	u.Lock()
	defer u.Unlock()
	u.taken = u.taken[:0]
	i := 0
	if len(u.list) > 0 && u.list[0].id-first > last-first {
		oldest := u.list[0].id
		i = sort.Search(len(u.list), func(i int) bool { return u.list[i].id-oldest >= first-oldest })
	}
	for ; i < len(u.list) && u.list[i].id-first <= last-first; i++ {
		if d := &u.list[i]; d.link != nil {
			u.taken, u.settled = append(u.taken, *d), u.settled+1
			d.link = nil
		}
	}
	if 2*u.settled > len(u.list) {
		u.compact()
	}
	return u.taken
}

// compact drops the entries that are settled. REQUIRES: the lock is held.
func (u *unsettled) compact() {
	u.list, u.settled = slices.DeleteFunc(u.list, func(d delivered) bool { return d.link == nil }), 0
}

func (u *unsettled) dropDetached() {
	u.Lock()
	defer u.Unlock()
	u.list, u.settled = slices.DeleteFunc(u.list, func(d delivered) bool { return d.link == nil || d.link.detached }), 0
}

// attachSource attaches a link on which the client receives. It returns the source for the answer.
func (l *link) attachSource(ctx context.Context, attach *amqp10.Fields) (answer []byte, err error) {
	var source amqp10.Fields
	attach[5].Composite(&source)
	spec := messaging.ConsumerSpec{NoAck: l.settled, Puller: sink{link: l}, Arguments: amqp.Table{}}
	if len(l.name) <= 255 {
		spec.Tag = l.name
	}
	if priority, ok := amqp.Integer(convert.ToField(attach[13].Lookup("rabbitmq:priority"))); ok {
		spec.Arguments["x-priority"] = priority
	}
	switch dynamic := source[4].IsTrue(); {
	case attach[4].Or(0) == modeSecond:
		err = faultf(ofLink, "not-implemented", "rcv-settle-mode second is not supported")
	case !dynamic && string(source[0].Bytes) == managementNode:
		l.manages, l.settled = true, true
		return attach[5].Encoded(), nil
	case dynamic && source[10].Has(volatileQueue):
		l.ignoreFilters(source[7])
		spec.Queue = "amq.rabbitmq.reply-to"
	case dynamic:
		l.ignoreFilters(source[7])
		err = l.declareOwn(ctx)
		spec.Queue, answer = l.own, dynamicTerminus(amqp10.Source, l.own, temporaryQueue)
	default:
		if spec.Queue, err = l.findSource(ctx, &source); err == nil {
			answer, err = l.describeSource(&source, &spec)
		}
	}
	l.acks = !spec.NoAck
	if err == nil {
		err = l.finish(l.Consume(ctx, spec, func(string) {}))
	}
	if err != nil {
		return nil, err
	}
	if answer == nil {
		answer = dynamicTerminus(amqp10.Source, l.ReplyQueue(), volatileQueue)
	}
	return answer, nil
}

// findSource returns the queue of a source. For an exchange, it binds a queue of the link's own.
func (l *link) findSource(ctx context.Context, source *amqp10.Fields) (queue string, err error) {
	a, bad := l.addressIn(source)
	switch {
	case bad != nil:
		return "", bad
	case a.declares:
		return string(a.key), l.declareMissing(ctx, string(a.key), source)
	case a.isQueue:
		return string(a.key), nil
	case len(a.exchange) == 0 || string(source[0].Bytes[:min(len(source[0].Bytes), 11)]) == "/exchanges/":
		return "", faultf(ofLink, "invalid-field", "bad source %.200q: want /queues/QUEUE", source[0].Bytes)
	}
	if err = l.conn.MayBind(string(a.exchange), string(a.key)); err == nil {
		err = l.declareOwn(ctx)
	}
	if err == nil {
		err = l.finish(l.Bind(ctx, topology.Binding{Vhost: l.conn.vhost, Source: string(a.exchange), Destination: l.own, RoutingKey: string(a.key)}, func() {}))
	}
	return l.own, err
}

// describeSource gives a stream's consumer its filters. It returns the source with the filters that apply.
func (l *link) describeSource(source *amqp10.Fields, spec *messaging.ConsumerSpec) ([]byte, error) {
	var applied []byte
	mode := "move"
	switch _, notStream := l.FindStream(spec.Queue, topology.Read); {
	case notStream == nil:
		mode, applied = "copy", l.applyFilters(source[7], spec)
		spec.NoAck = true // An outcome changes nothing in a stream, and unsettled deliveries would have no bound.
	case l.browses(source) && l.conn.HasQueue(spec.Queue):
		return nil, faultf(ofLink, "not-implemented", "only a stream has the distribution mode copy: this link would remove the queue's messages")
	default:
		l.ignoreFilters(source[7])
	}
	released := amqp10.NewComposite(nil, amqp10.Released).End()
	return amqp10.NewComposite(nil, amqp10.Source).Text(string(source[0].Bytes)).Uint(source[1].Or(0)).Null(4).Symbol(mode).Encoded(applied).
		Encoded(released).Symbols("amqp:accepted:list", "amqp:rejected:list", "amqp:released:list", "amqp:modified:list").End(), nil
}

// browses reports whether a link asks to leave a queue's messages to other consumers. A client of JMS asks for
// copies when it subscribes to a topic too, but consumes them.
func (l *link) browses(source *amqp10.Fields) bool {
	return string(source[6].Bytes) == "copy" && l.own == "" && !source[10].Has("topic")
}

// dispose handles the client's disposition.
func (s *session) dispose(f *amqp10.Fields) error {
	var state amqp10.Fields
	first, settled, descriptor := f[1].Or(0), f[3].IsTrue(), f[4].Composite(&state)
	last, outcome := f[2].Or(first), messaging.Released
	switch {
	case !f[0].IsTrue(): // The client settles what it has sent.
		return nil
	case int32(last-first) < 0:
		return faultf(ofSession, "invalid-field", "a disposition's last (%d) precedes its first (%d)", last, first)
	case descriptor == amqp10.Accepted:
		outcome = messaging.Acked
	case descriptor == amqp10.Rejected, descriptor == amqp10.Modified && state[1].IsTrue():
		outcome = messaging.Rejected
	case descriptor == amqp10.Modified && state[0].IsTrue():
		outcome = messaging.Requeued
	case !isKnownState(f[4]):
		return faultf(ofSession, "not-implemented", "a disposition has an unknown state: transactions are not supported over AMQP 1.0")
	case descriptor != amqp10.Released && descriptor != amqp10.Modified && !settled: // This is no outcome yet.
		return nil
	}
	for _, d := range s.unsettled.take(first, last) {
		d.link.Await()
		if d.link.IsOpen() {
			_ = d.link.Settle(d.tag, false, outcome) // It fails only for a delivery that has timed out.
		}
	}
	if settled {
		return nil
	}
	// The client waits for the broker to settle, and then relies on its outcome.
	if !s.conn.AwaitStored() {
		return faultf(ofSession, "internal-error", "the broker can't promise that it has stored an outcome")
	}
	s.conn.sendFrame(s.frame(nil, amqp10.Disposition).Bool(false).Uint(first).Uint(last).Bool(true).Encoded(f[4].Encoded()).EndFrame())
	return nil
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
	o.stopped = o.stopped || !o.hasRoom()
	return o.hasRoom()
}

func (s sink) AppendCredit(dst []byte, count, credit uint32, drained bool) ([]byte, bool) {
	o := &s.session.out
	if len(o.backlog) > 0 { // The answer must follow the link's last transfer.
		if !slices.Contains(o.owed, s.link) {
			o.owed = append(o.owed, s.link)
		}
		return dst, false
	}
	if s.conn.closed.Load() {
		return dst, true
	}
	return o.appendCredit(dst, s.link, count, credit, drained), true
}

func (s sink) AppendDelivery(dst []byte, d messaging.Delivery) []byte {
	o, start := &s.session.out, len(dst)
	t := o.beginDelivery(s.link)
	if s.acks {
		s.session.unsettled.add(delivered{t.id, s.link, d.Tag})
	}
	m := convert.Message{Exchange: d.Exchange, RoutingKey: d.RoutingKey, Properties: d.Properties, Sections: d.Sections, Body: d.Body}
	if t.more = d.LargeBody != nil; t.more {
		m.Body = d.LargeBody
	}
	dst = o.appendHead(dst, t)
	payload := len(dst)
	dst, gaps := convert.AppendDelivery(dst, &m, d.Redelivered)
	if t.more {
		s.large, s.gaps = transfer{link: s.link, id: t.id}, gaps.Clone()
	} else {
		dst = gaps.AppendBody(dst, d.Body)
	}
	return o.endTransfer(dst, start, payload, t)
}

func (s sink) AppendPiece(dst, rest []byte) ([]byte, int) {
	o, t, size := &s.session.out, s.large, s.conn.frameSize-transferOverhead
	n := min(len(rest), size)
	t.more = n < len(rest)
	head := o.appendHead(dst, t)
	frame := s.gaps.AppendBody(head, rest[:n])
	if !t.more {
		s.gaps = convert.Gaps{}
	}
	return o.endTransfer(frame, len(dst), len(head), t), n
}
