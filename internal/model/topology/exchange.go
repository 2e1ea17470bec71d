package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/matching"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Exchange is an exchange as it was declared.
type Exchange struct {
	Vhost, Name string
	// Kind is the declared type: one of ExchangeKinds, or UpstreamExchangeKind. A delayed exchange routes like
	// another type, which EffectiveKind returns.
	Kind                          string
	Durable, AutoDelete, Internal bool
	Arguments                     amqp.Table
	// Alternate is the alternate-exchange argument.
	Alternate string
	// Predeclared exchanges come with their vhost and can't be deleted.
	Predeclared bool
}

// exchange is an Exchange with its bindings.
type exchange struct {
	Exchange
	kind  kind   // the way of routing; several declared types may share one
	stamp *stamp // counts the changes that invalidate cached routes; see basis.go
	// x.out holds the bindings from this exchange, and x.in holds the bindings to it. The outgoing
	// bindings are also in the routing index for the exchange's kind.
	out map[bindingKey]*binding
	in  []*binding

	// x.policies holds the current policies. x.alternate is the effective alternate exchange, which gets the
	// messages that match no binding. It is Exchange.Alternate if that field is set, and otherwise the value from a
	// policy.
	policies  *policies.Applied
	alternate string

	// These are the routing indexes. The exchange uses only the one for its kind. A leaf holds the destinations for
	// one key, and choices serves the kinds that pick one binding by hash or by chance.
	direct  map[string]*leaf
	fanout  leaf
	topic   matching.TopicTrie[leaf]
	headers headersTable
	choices choices
	// downstream is set if a federation link has declared the exchange (UpstreamExchangeKind). It says where that
	// link leads.
	downstream *Downstream
	// x.history names the queue that keeps the latest messages of an exchange of RecentHistoryKind. Otherwise it is
	// "".
	history string
	// delayQueue names the queue in which the exchange keeps delayed messages, or is "". The queue may not exist yet.
	delayQueue string
	// deduplication is nil unless the exchange deduplicates.
	deduplication *Deduplication
}

func newExchange(e Exchange) *exchange {
	x := &exchange{Exchange: e, kind: kinds[e.EffectiveKind()], stamp: new(stamp), alternate: e.Alternate, deduplication: deduplicationOf(&e)}
	if e.EffectiveKind() == UpstreamExchangeKind {
		x.downstream = downstreamOf(e.Arguments)
	}
	if q := e.HistoryQueue(); q != nil {
		x.history = q.Name
	}
	x.delayQueue = delayQueueName(&e)
	return x
}

// predeclared returns the exchanges that every vhost has (docs/contributing/behaviours.md, behaviour 9). The
// first is the default exchange, which has no bindings because State.Route handles it directly.
func predeclared(vhost string) []Exchange {
	list := []Exchange{
		{Name: "", Kind: "direct"},
		{Name: "amq.direct", Kind: "direct"},
		{Name: "amq.fanout", Kind: "fanout"},
		{Name: "amq.headers", Kind: "headers"},
		{Name: "amq.match", Kind: "headers"},
		{Name: "amq.rabbitmq.trace", Kind: "topic", Internal: true},
		{Name: "amq.topic", Kind: "topic"},
	}
	for i := range list {
		list[i].Vhost, list[i].Durable, list[i].Predeclared = vhost, true, true
	}
	return list
}

// attach adds b to the exchange's routing index.
func (x *exchange) attach(b *binding) {
	if x.out == nil {
		x.out = make(map[bindingKey]*binding)
	}
	x.out[b.identity()] = b
	x.stamp.Add(1)
	switch x.kind {
	case direct:
		if x.direct == nil {
			x.direct = make(map[string]*leaf)
		}
		l := x.direct[b.key]
		if l == nil {
			l = new(leaf)
			x.direct[b.key] = l
		}
		l.add(b)
	case fanout:
		x.fanout.add(b)
	case topic:
		x.topic.Insert(b.key).add(b)
	case headers:
		x.headers.insert(b)
	default:
		x.choices.add(b)
	}
}

// detach removes b from the exchange's routing index.
// REQUIRES: b is attached to x.
func (x *exchange) detach(b *binding) {
	delete(x.out, b.identity())
	x.stamp.Add(1)
	switch x.kind {
	case direct:
		if nowEmpty := x.direct[b.key].remove(b); nowEmpty {
			delete(x.direct, b.key)
		}
	case fanout:
		x.fanout.remove(b)
	case topic:
		x.topic.Remove(b.key, func(l *leaf) { l.remove(b) }, (*leaf).empty)
	case headers:
		x.headers.remove(b)
	default:
		x.choices.remove(b)
	}
}
