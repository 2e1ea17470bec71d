package amqp10server

import (
	"context"
	"math"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// attachTarget attaches a link on which the client sends. It returns the target for the answer.
func (l *link) attachTarget(ctx context.Context, attach *amqp10.Fields) ([]byte, error) {
	var target amqp10.Fields
	descriptor := attach[attachTarget].Composite(&target)
	named := target[terminusAddress]
	answer := attach[attachTarget].Encoded()
	l.count = attach[attachInitialCount].Or(0)
	switch {
	case descriptor == amqp10.Coordinator:
		return nil, faultf(ofLink, "not-implemented", "transactions are not supported over AMQP 1.0")
	case attach[attachRcvSettleMode].Or(0) == modeSecond:
		return nil, faultf(ofLink, "not-implemented", "rcv-settle-mode second is not supported")
	case target[terminusDynamic].IsTrue():
		if err := l.declareOwn(ctx, l.dynamicPrefix()); err != nil {
			return nil, err
		}
		l.target = &address{key: []byte(l.own), isQueue: true}
		answer = dynamicTerminus(amqp10.Target, l.own, temporaryQueue)
	case string(named.Bytes) == managementNode:
		l.manages = true
		return answer, nil
	case len(named.Bytes) == 0 && isTextOrNull(named): // Each message names its own target.
	default:
		if err := l.findTarget(ctx, &target); err != nil {
			return nil, err
		}
	}
	l.session.willPublish()
	if l.presettled {
		return answer, nil
	}
	return answer, l.EnableConfirms()
}

// findTarget checks that a target exists, and that the user may send to it.
func (l *link) findTarget(ctx context.Context, target *amqp10.Fields) error {
	a, bad := l.addressIn(target)
	l.target = &a
	if bad != nil {
		return bad
	}
	if a.bySubject && len(a.exchange) > 0 {
		return l.Declarer.FindExchange(string(a.exchange))
	}
	if a.declares {
		if err := l.declareMissing(ctx, string(a.key), target); err != nil {
			return err
		}
	}
	routed, err := l.Publisher.IsRouted(a.exchange, a.key)
	if err == nil && a.isQueue && !routed {
		return faultf(ofLink, "not-found", "no queue '%s' in vhost '%s'", a.key, l.conn.vhost)
	}
	return err
}

// publish publishes a whole message. A message that is wrong by itself is rejected, and the link goes on.
func (l *link) publish(ctx context.Context, encoded []byte) error {
	var sections amqp10.Message
	wellFormed := sections.Parse(encoded)
	if !wellFormed || !sections.Ordered {
		return l.reject(faultf(ofLink, "decode-error", "the message's sections are malformed, or in the wrong order"))
	}
	if l.manages {
		return l.manage(ctx, &sections)
	}
	if convert.HidesUserID(&sections) {
		return l.reject(faultf(ofLink, "invalid-field", "the user-id must be a binary of at most 255 bytes"))
	}
	to, bad := l.addressOf(&sections)
	if bad != nil {
		return l.reject(bad)
	}
	// A message that reaches no queue must come back if its client awaits an outcome, or if the link's queue is gone.
	mandatory := !l.delivery.settled || l.sendsToQueue()
	err := l.Publisher.BeginPublish(to.exchange, to.key, mandatory)
	switch {
	case err == nil:
		return l.finishPublish(&sections)
	case hasCode(err, amqp.CodeNotFound) && l.target == nil: // The missing exchange is only this message's.
		return l.reject(l.conn.explain(err))
	default:
		return err
	}
}

// finishPublish passes the message to the channel, after BeginPublish. The message is then in the list of unconfirmed
// publishes, so an error must end the link. After a mere reject, the next message's confirm would accept this one.
func (l *link) finishPublish(sections *amqp10.Message) error {
	if !l.presettled {
		l.unconfirmed.Add(l.delivery)
	}
	m := l.conn.decoder.Publish(sections)
	l.conn.decoder.Trim()
	l.returned = false // The next two calls may run sink.AppendReturn, which sets it.
	if err := l.Publisher.SetPropertiesWith(m.Properties, m.Sections, uint64(len(m.Body))); err != nil {
		return err
	}
	if len(m.Body) > 0 {
		if err := l.Publisher.AddBody(m.Body); err != nil {
			return err
		}
	}
	if l.returned && l.sendsToQueue() {
		return faultf(ofLink, "resource-deleted", "queue '%s' in vhost '%s' is deleted", l.target.key, l.conn.vhost)
	}
	return nil
}

// takesDelays reports whether the broker delays the messages that the client sends on the link, if they ask for it.
func (l *link) takesDelays() bool {
	if l.sendsToQueue() {
		q := l.conn.Catalog().Queue(string(l.target.key))
		return q != nil && !q.IsStream()
	}
	return !l.consumes && !l.manages
}

func (l *link) sendsToQueue() bool { return l.target != nil && l.target.isQueue }

// addressOf returns where a message goes.
func (l *link) addressOf(m *amqp10.Message) (to address, bad *fault) {
	if l.target != nil && !l.target.bySubject {
		return *l.target, nil
	}
	properties := m.Properties.Elements()
	properties.Next() // message-id
	properties.Next() // user-id
	named := properties.Next()
	subject := properties.Next()
	switch {
	case l.target != nil:
		to = *l.target
	case named.Kind != amqp10.String:
		return to, faultf(ofLink, "precondition-failed", "anonymous terminus requires 'to' address to be set")
	default:
		to, l.conn.route, bad = parseAddress(named.Bytes, l.conn.route)
		if bad != nil {
			bad.condition = "amqp:precondition-failed"
		}
		l.conn.resolve(&to)
	}
	if to.bySubject {
		to.key = subject.Bytes
		if len(to.key) > math.MaxUint8 || !isTextOrNull(subject) {
			bad = faultf(ofLink, "precondition-failed", "the subject is the routing key here, and must be a string of at most 255 bytes")
		}
	}
	return to, bad
}
