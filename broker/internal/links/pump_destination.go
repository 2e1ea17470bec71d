package links

import (
	"bytes"
	"fmt"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// publisher is a pump's destination in AMQP 0-9-1.
type publisher struct {
	*watchedChannel
	confirms bool
	// returns has room for every message in flight, because the library drops a return that finds no room.
	returns chan amqp.Return
}

func (p *Pump) openDestination(a *Attempt) (*publisher, error) {
	ch, err := p.To.openChannel()
	if err != nil {
		return nil, err
	}
	p.To.watchBlocked.Do(func() { go reportBlocked(a, p.To.Connection.NotifyBlocked(make(chan amqp.Blocking, 1))) })
	to := &publisher{watchedChannel: ch, confirms: p.AckMode == OnConfirm}
	if to.confirms {
		to.returns = ch.NotifyReturn(make(chan amqp.Return, min(p.prefetch(), maxWindow)))
		if err := ch.Confirm(false); err != nil {
			return nil, ch.explain(err)
		}
	}
	return to, nil
}

// reportBlocked shows the destination's alarms in the link's status. It ends with the connection.
func reportBlocked(a *Attempt, changes <-chan amqp.Blocking) {
	for change := range changes {
		if change.Active {
			a.waiting("the destination blocks publishers: " + change.Reason)
		} else {
			a.waiting("")
		}
	}
}

// publish uses a deferred confirmation for each message. The library's stream of confirmations is not
// safe: it turns an early nack into an ack when a multiple-ack follows.
func (p *publisher) publish(messages []*message) error {
	return p.explain(p.end.socket.batch(func() error {
		for _, m := range messages {
			if m.dropped {
				continue
			}
			o := &m.out
			confirm, err := p.PublishWithDeferredConfirm(o.Exchange, o.Key, p.confirms && o.isMandatory(), false, o.Publishing)
			if err != nil {
				return err
			}
			if m.confirm = confirmed; p.confirms {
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
// messages that look the same are marked: passing one twice is better than losing one.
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

// failure adds advice to the one refusal that a message's own properties commonly cause.
func (p *publisher) failure() error {
	err := p.watchedChannel.failure()
	if err != nil && strings.Contains(err.Error(), "user_id property") {
		return fmt.Errorf("%w: give that user the tag impersonator, or overwrite the property user_id", err)
	}
	return err
}

func (p *publisher) close() {
	_ = p.end.socket.within(closeTimeout, p.Close) // The channel may have failed already.
}

func (p *publisher) abort() { p.end.socket.Close() }
