package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// A migration moves queues from another broker, the old one, to this cluster. Its bridge is the connection that
// passes the messages on. The bridge publishes each message straight to its queue, through the default exchange, so
// the message would lose its original exchange, routing key and delivery count. The bridge therefore sends those
// three in a header, entry.BridgeHeader, and this file puts them back.

// maxBridgedDeliveries keeps a delivery count from another broker within the 16 bits that a queue stores.
const maxBridgedDeliveries = 1 << 15

// isBridged reports whether the arriving publish is a bridge's, and goes to the default exchange.
func (p *Publisher) isBridged() bool { return p.parts.bridge && len(p.incoming.Route.Exchange) == 0 }

// takeBridgeHeader applies entry.BridgeHeader to the publish that is arriving, and returns the
// properties without that header. The message still goes to the one queue that its route names.
// REQUIRES: isBridged is true.
func (p *Publisher) takeBridgeHeader(properties amqp.RawProperties) amqp.RawProperties {
	headers, _ := properties.Headers()
	field, found := headers.Lookup(entry.BridgeHeader)
	if !found || field.Type != 'F' { // 'F' is AMQP's type of a table.
		return properties
	}
	origin, in, c := amqp.RawTable(field.Bytes), &p.incoming, p.parts
	count, _ := origin.Lookup("deliveries")
	deliveries, _ := count.Integer()
	rule, _ := origin.Lookup("limit-rule")
	if n, isSet := rule.Integer(); isSet {
		in.Options.LimitRule = queue.LimitRule(n)
	}
	var settings queue.Settings
	var deduplicates bool
	c.broker.topology.View(func(s *topology.State) {
		if q := s.Queue(c.vhost, string(in.Route.Key)); q != nil {
			settings, deduplicates = queueargs.Settings(q), q.Deduplication().Header != ""
		}
	})
	// A queue must not drop the message because it knows the message's deduplication key. Without a limit rule, a full
	// queue must not refuse it either: the bridge would retry, and reject-publish-dlx would dead-letter a copy each
	// time. So the message is enqueued as a restored one, like a message from a backup. That op skips both checks, and
	// also carries the delivery count. A restored message doesn't inherit its queue's TTL, so the op has to carry that too.
	if deliveries > 0 || settings.Refuses() || deduplicates {
		in.Options.Sequence = 0 // The op of a restored message can't have a producer's sequence number.
		in.Options.Restored = &queueargs.Restored{
			Deliveries: uint32(min(max(deliveries, 0), maxBridgedDeliveries)), Expires: settings.Expires, MessageTTL: settings.MessageTTL,
		}
	}
	// The old broker deletes the message after the confirm, so the confirm has to wait for the commit.
	in.Options.MinQuorum = c.broker.quorums.Load().Stronger(in.Options.MinQuorum, replicate.QuorumMajority)
	if len(in.Route.Targets) > 0 { // An unroutable message goes back to the bridge with the exchange and key that it sent.
		r := *in.Route
		r.Exchange, r.Key = shortText(origin, "exchange"), shortText(origin, "key")
		in.Route = &r
	}
	return properties.AppendWithout(nil, entry.BridgeHeader)
}

// shortText returns a copy of a table's string, cut to the length of an AMQP short string.
func shortText(table amqp.RawTable, name string) []byte {
	field, _ := table.Lookup(name)
	text, _ := field.Text()
	return append([]byte(nil), text[:min(len(text), 255)]...)
}

// priority returns the consumer's priority in its queue's group. A bridge that asks for a negative priority gets
// queue.BridgePriority, which is below that of all clients. It then takes only the messages that no client takes.
func (s *consumer) priority() int32 {
	priority := consumerPriority(s.arguments)
	if priority < 0 && s.channel.conn.bridge {
		return queue.BridgePriority
	}
	return priority
}
