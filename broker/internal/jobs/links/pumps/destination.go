package pumps

import (
	"bytes"
	"cmp"
	"fmt"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
)

// publisher is a pump's destination in AMQP 0-9-1.
type publisher struct {
	*WatchedChannel
	confirms bool
	// movesUserID makes publish move another user's name from user_id to a header, because the
	// destination would refuse that name. Without confirms a refusal would lose messages, so the field
	// is then set from the start, unless the pump has TrustsUserID.
	movesUserID bool
	// These fields describe the messages that were published on the current channel.
	largestBody       int
	sentForeignUserID bool
	exchanges         map[string]bool
	// returns has room for every message in flight, because the library drops a return that finds no room.
	returns chan amqp091.Return
}

// OpenDestination opens the channel on which the pump publishes.
func (p *Pump) OpenDestination(a *link.Attempt) (*publisher, error) {
	p.To.watchBlocked.Do(func() { go p.To.reportBlocked(a, p.To.Connection.NotifyBlocked(make(chan amqp091.Blocking, 1))) })
	to := &publisher{confirms: p.AckMode == OnConfirm, movesUserID: p.AckMode != OnConfirm && !p.TrustsUserID}
	return to, to.open(p.To, min(p.prefetch(), maxWindow))
}

func (p *publisher) open(e *End, window int) error {
	ch, err := e.OpenChannel()
	if err != nil {
		return err
	}
	p.WatchedChannel, p.largestBody, p.sentForeignUserID, p.exchanges = ch, 0, false, map[string]bool{}
	if !p.confirms {
		return nil
	}
	p.returns = ch.NotifyReturn(make(chan amqp091.Return, window))
	return ch.Explain(ch.Confirm(false))
}

func (p *publisher) unfit(m *message) string {
	if most := p.end.Connection.Config.FrameSize; most > 0 && m.size-len(m.out.Body) > most {
		return "a message's headers exceed the destination's frame_max"
	}
	return ""
}

func (p *publisher) mayRefuse(m *message) bool {
	return !m.dropped && (m.denied || !p.exchanges[m.out.Exchange] ||
		(p.confirms && (len(m.out.Body) > p.largestBody || (!p.sentForeignUserID && p.hasForeignUserID(&m.out)))))
}

func (p *publisher) hasForeignUserID(o *Outgoing) bool {
	return o.UserId != "" && o.UserId != p.end.User
}

// refusal recognizes a refusal by its code. A broker sends 404 for a missing exchange, 403 for a
// forbidden route, and 406 if it rejects a message's size, properties or headers. Without confirms, the
// pump can't tell which message has caused a 406.
func (p *publisher) refusal() *amqp091.Error {
	if p.Failure() == nil || p.Reason == nil {
		return nil
	}
	code := p.Reason.Code
	if code == amqp091.NotFound || code == amqp091.AccessRefused || (code == amqp091.PreconditionFailed && p.confirms) {
		return p.Reason
	}
	return nil
}

func (p *publisher) reopen() (adapted bool, err error) {
	if !p.movesUserID && textWrongUserID.IsIn(p.Reason.Reason) {
		p.movesUserID, adapted = true, true
	}
	return adapted, p.open(p.end, cap(p.returns))
}

// reportBlocked shows the destination's alarms in End.Blocked and in the link's status. It ends with the
// connection.
func (e *End) reportBlocked(a *link.Attempt, changes <-chan amqp091.Blocking) {
	for change := range changes {
		reason := ""
		if change.Active {
			reason = "the destination blocks publishers: " + change.Reason
		}
		e.blocked.Store(reason)
		a.Waiting(reason)
	}
	e.blocked.Store("")
}

func (p *publisher) publish(messages []*message) error {
	first := messages[0]
	isDoubtful := p.mayRefuse(first) // Such a message travels alone.
	if isDoubtful {
		p.exchanges[first.out.Exchange] = true
	}
	err := p.write(messages)
	if isDoubtful && !p.confirms {
		// Without confirms, the answer to any request shows that the broker has accepted the route.
		// Otherwise each attempt would ack some messages that a missing exchange has never seen.
		if err = cmp.Or(err, p.Explain(p.Qos(0, 0, false))); err != nil {
			first.confirm = nil
		}
	}
	return err
}

// write uses a deferred confirmation for each message. The library's stream of confirmations is not
// safe: it turns an early nack into an ack when a multiple-ack follows.
func (p *publisher) write(messages []*message) error {
	return p.Explain(p.end.Socket.batch(func() error {
		for _, m := range messages {
			if m.dropped {
				continue
			}
			o := &m.out
			p.largestBody = max(p.largestBody, len(o.Body))
			if p.hasForeignUserID(o) {
				p.sentForeignUserID = true
				if p.movesUserID {
					o.SetHeader("x-original-user-id", o.UserId)
					o.UserId = ""
				}
			}
			confirm, err := p.PublishWithDeferredConfirm(o.Exchange, o.Key, p.confirms && o.isMandatory(), false, o.Publishing)
			if err != nil {
				return err
			}
			m.confirm = confirmed
			if p.confirms {
				m.confirm = confirm
			}
		}
		return nil
	}))
}

func (o *Outgoing) isMandatory() bool { return o.Mandatory || o.Exchange == "" }

// hasReturns reports whether a message came back. A broker returns a message before it confirms it.
func (p *publisher) hasReturns() bool { return len(p.returns) > 0 }

// takeReturns marks the messages that came back. A return does not say which publish it answers, so all
// messages that look the same are marked: it is better to send a message twice than to lose it.
func (p *publisher) takeReturns(messages []*message) (reason string, err error) {
	for p.hasReturns() {
		r, found := <-p.returns, false
		for _, m := range messages {
			if o := &m.out; o.Exchange == r.Exchange && o.Key == r.RoutingKey && o.MessageId == r.MessageId && bytes.Equal(o.Body, r.Body) {
				m.returned, found = true, true
			}
		}
		if !found { // The broker has changed the message, so the return may answer any publish.
			for _, m := range messages {
				m.returned = true
			}
		}
		if r.Exchange == "" {
			err = p.end.Explain(fmt.Errorf("no queue '%s' in vhost '%s'", r.RoutingKey, p.end.Vhost))
		} else if reason == "" {
			reason = fmt.Sprintf("the destination's exchange '%s' routes the key '%s' to no queue: bind a queue, or give the exchange an alternate exchange", r.Exchange, r.RoutingKey)
		}
	}
	return reason, err
}

func (p *publisher) close() {
	_ = p.end.CloseChannel(p.Channel, closeTimeout) // The channel may have failed already.
}

func (p *publisher) Disconnect() { p.end.Close() }

func (p *publisher) abort() {
	if !p.end.Shared {
		p.end.Socket.Close()
	}
}
