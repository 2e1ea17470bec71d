package messaging

import (
	"crypto/sha256"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// A migration moves queues from another broker, the old one, to this cluster. Its bridge is the connection that
// passes the messages on. The bridge publishes each message straight to its queue, through the default exchange, so
// the message would lose its original exchange, routing key and delivery count. The bridge therefore sends those
// three in a header, entry.BridgeHeader, and this file puts them back. The command "publish" does the like with
// entry.ReloadHeader, for the messages of a file.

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
	p.restoreOrigin(origin)
	return properties.AppendWithout(nil, entry.BridgeHeader)
}

// takeReloadHeader applies entry.ReloadHeader to the publish that is arriving, and returns the properties without
// that header. REQUIRES: the publish has the header, and its final route.
func (p *Publisher) takeReloadHeader(properties amqp.RawProperties) (amqp.RawProperties, error) {
	in := &p.incoming
	headers, _ := properties.Headers()
	field, _ := headers.Lookup(entry.ReloadHeader)
	if field.Type != 'F' || in.Options.Sequence == 0 { // 'F' is AMQP's type of a table.
		return nil, amqp.PreconditionFailed("invalid %s header: it must be a table, in the publish of an idempotent producer", entry.ReloadHeader)
	}
	// The producers of all reloads belong to one user (see producers.userOf), so the name must tell the real ones apart.
	in.Options.Producer = fmt.Appendf(nil, "reload/%x", sha256.Sum256(fmt.Appendf(nil, "%q%s", p.parts.user, in.Options.Producer)))
	origin := amqp.RawTable(field.Bytes)
	if _, hasKey := origin.Lookup("key"); hasKey && len(in.Route.Exchange) == 0 {
		if err := p.mayPublishWith(string(shortText(origin, "exchange")), string(shortText(origin, "key"))); err != nil {
			return nil, err
		}
		p.restoreOrigin(origin)
	}
	r := &p.parts.rewriter
	return keepSmall(&r.reload, properties.AppendWithout(r.reload[:0], entry.ReloadHeader)), nil
}

// hiddenOfReload returns the hidden properties that a publish has in entry.ReloadHeader, or nil.
func hiddenOfReload(properties amqp.RawProperties) amqp.RawProperties {
	headers, _ := properties.Headers()
	reload, _ := headers.Lookup(entry.ReloadHeader)
	if reload.Type != 'F' { // 'F' is AMQP's type of a table.
		return nil
	}
	hidden, _ := amqp.RawTable(reload.Bytes).Lookup("hidden")
	return hidden.Bytes
}

// mayPublishWith returns error 403 unless the user may publish with an exchange and a routing key, because consumers
// may rely on those permissions. The exchange need not exist: a file may come from another cluster.
func (p *Publisher) mayPublishWith(exchange, key string) error {
	a := p.parts.access
	return a.FirstLocalRefusal(a.Needs(users.Write, topology.ExchangeKind, exchange), func(s *topology.State) *amqp.Error {
		return a.CheckTopics(s, users.Write, s.Exchange(p.parts.vhost, exchange), key)
	})
}

// restoreOrigin makes the arriving publish look as if it had come with a table's "exchange" and "key". It still goes
// to the same queue. An unroutable publish stays as it is, so that it returns with the exchange and key that were sent.
func (p *Publisher) restoreOrigin(origin amqp.RawTable) {
	in := &p.incoming
	if len(in.Route.Targets) > 0 {
		r := *in.Route
		r.Exchange, r.Key = shortText(origin, "exchange"), shortText(origin, "key")
		in.Route = &r
	}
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
