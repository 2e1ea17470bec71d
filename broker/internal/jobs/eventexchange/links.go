package eventexchange

import (
	"maps"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// OnLink takes the new state of a link on this broker, or the link's end there.
func (x *Exchange) OnLink(l apitypes.Link, hasEnded bool) {
	var subject string
	var headers amqp.Table
	switch l.Kind {
	case apitypes.LinkShovel:
		subject, headers = "shovel.worker", shovelHeaders(&l)
	case apitypes.LinkExchange, apitypes.LinkQueue:
		subject, headers = "federation.link", federationHeaders(&l)
	default:
		return
	}
	maps.DeleteFunc(headers, func(name string, value any) bool { return value == "" || (hasEnded && name == "status") })
	x.publish(subject+either(hasEnded, ".removed", ".status"), headers)
}

func shovelHeaders(l *apitypes.Link) amqp.Table {
	headers := amqp.Table{"name": l.Name, "vhost": l.Vhost, "status": l.State, "reason": l.Reason}
	for side, end := range map[string]apitypes.LinkEnd{"src": l.Source, "dest": l.Destination} {
		maps.Copy(headers, amqp.Table{
			side + "_uri": end.URI, side + "_protocol": end.Protocol, side + "_address": end.Address,
			side + "_queue": end.Queue, side + "_exchange": end.Exchange, side + "_exchange_key": end.RoutingKey,
		})
	}
	return headers
}

func federationHeaders(l *apitypes.Link) amqp.Table {
	headers := amqp.Table{
		"type": l.Kind, l.Kind: l.Name, "vhost": l.Vhost, "upstream": l.Upstream, "id": l.FederationID(), "uri": l.Source.URI,
		"status": either(l.Down(), "error", l.State), "error": l.Reason, "consumer_tag": l.Source.ConsumerTag,
		"timestamp": l.Since.Format("{{2006,1,2},{15,4,5}}"),
	}
	headers["upstream_"+l.Kind] = either(l.Kind == apitypes.LinkQueue, l.Source.Queue, l.Source.Exchange)
	return headers
}
