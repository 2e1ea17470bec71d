package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// unroutable handles a message that is routed to no queue. A mandatory message is returned to the client. In confirm
// mode the message is confirmed, whether or not it is mandatory. But an unrefreshed publish may have missed a queue
// that this broker doesn't know, so in confirm mode it is nacked and not returned.
func (p *Publisher) unroutable(r *routing.Route, mandatory bool, tag uint64, properties, body []byte) {
	c := p.parts
	p.countUnroutable(r, mandatory)
	// A return tells the client that no queue is bound. For an unrefreshed publish, this broker can't be sure of that,
	// so it sends only the nack. Without confirms (tag 0) there is no nack, so the message is returned anyway.
	if mandatory && (tag == 0 || !p.incoming.Unrefreshed) {
		returned := p.channel.appendReturn(nil, r, properties, body) // The body may be large, so encode it without the lock.
		c.outbox.Send(func(dst []byte) []byte { return append(dst, returned...) })
	}
	if tag != 0 {
		c.inFlight.confirmUnroutable(&p.confirms, r.Counts, tag, p.incoming.Unrefreshed)
	}
}

func (p *Publisher) countUnroutable(r *routing.Route, mandatory bool) {
	counts := p.parts.tally.ofRoute(p.counts, r)
	if mandatory {
		counts.ReturnUnroutable++
	} else {
		counts.DropUnroutable++
	}
	p.noteUnroutable(r)
}

// noteUnroutable records a publish that reached no queue, so that Service.ClientCases can show it to the operator. It
// ignores links, retained messages and direct replies. The exchange counts such publishes in Counts.Unrouted, which
// ClientCases resets every few seconds. Only the first publish after each reset is recorded with its details, so the
// others take no lock.
func (p *Publisher) noteUnroutable(r *routing.Route) {
	c := p.parts
	if r.Counts == nil || c.isLink || p.incoming.retained || declare.IsReplyQueue(string(r.Key)) || r.Counts.Unrouted.Add(1) > 1 {
		return
	}
	exchange, key, details := string(r.Exchange), string(r.Key), p.channel.details()
	latest := apitypes.Case{Vhost: c.vhost, Exchange: &exchange, RoutingKey: &key, Channel: &details}
	c.broker.incidents.AddUnroutable(&r.Counts.Unrouted, latest)
}

// appendReturn appends a returned message.
func (ch *Channel) appendReturn(dst []byte, r *routing.Route, properties, body []byte) []byte {
	properties = entry.Visible(properties)
	return ch.sink.AppendReturn(dst, entry.Content{Exchange: r.Exchange, RoutingKey: r.Key, Properties: properties, Body: body})
}
