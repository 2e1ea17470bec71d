package shovels

import (
	"net/http"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// In a federated line, a federation link brings the messages to a queue in a second, downstream vhost. The line's shovel
// takes them from there to the destination. A federated queue fetches messages only while it has a consumer, and the
// shovel is that consumer. The vhost, its upstream, its queue and its exchange all have the line's name.

// upstreamPrefix begins the name of the queue in which an exchange's messages wait at the upstream.
const upstreamPrefix = "federation: "

// downstream returns the API's path of the line's object in a collection, such as "queues", of the downstream vhost.
func (l line) downstream(collection string) string { return collection + "/" + l.name + "/" + l.name }

func (l line) federateQueue() []request {
	return append(l.openDownstream(), l.federate("queues", l.from())...)
}

// federateExchange creates the binding before the link. So once the link runs, the upstream has the binding too.
func (l line) federateExchange() []request {
	requests := append(l.openDownstream(),
		put(l.downstream("exchanges"), stage.Object{"type": "topic", "durable": true}),
		request{http.MethodPost, "bindings/" + l.name + "/e/" + l.name + "/q/" + l.name, stage.Object{"routing_key": l.key()}},
	)
	return append(requests, l.federate("exchanges", "amq.topic")...)
}

func (l line) openDownstream() []request {
	return []request{
		put("vhosts/"+l.name, stage.Object{}),
		put("permissions/"+l.name+"/"+guest, stage.Object{"configure": ".*", "write": ".*", "read": ".*"}),
		put(l.downstream("queues"), stage.Object{"durable": true}),
	}
}

// federate defines an upstream in the vhost "/", and a policy that applies it. "objects" is "queues" or "exchanges",
// and "source" names the upstream's queue or exchange.
func (l line) federate(objects, source string) []request {
	// l.federation is "queue" or "exchange", which is also the key that names the source.
	upstream := stage.Object{"uri": l.anyEnd("%2F"), l.federation: source, "prefetch-count": l.prefetch(), "reconnect-delay": 1}
	policy := stage.Object{"pattern": "^" + l.name + "$", "apply-to": objects, "definition": stage.Object{"federation-upstream": l.name}}
	return []request{
		put(l.downstream("parameters/federation-upstream"), stage.Object{"value": upstream}),
		put(l.downstream("policies"), policy),
	}
}
