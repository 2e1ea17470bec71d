package otel

import (
	"cmp"
	"strings"
	"sync"

	"go.opentelemetry.io/otel/attribute"

	"github.com/mirrormq/mirrormq/client"
)

// destination is the target or source of a message. Its names follow OpenTelemetry's conventions
// for RabbitMQ.
type destination struct {
	name string
	// The template is the same as the name, except that the names of per-client queues are replaced
	// by the placeholder {generated}. It is used in the names of spans.
	template string
	// bounded holds the name of the exchange or queue, or the placeholder for a per-client queue.
	// Metrics use this value instead of the full name, because routing keys may contain ids, and each
	// id would create a time series.
	bounded string
}

// generated is the placeholder for a queue name that a broker or a program generated.
const generated = "{generated}"

// defaultExchange is the destination of a message with neither exchange nor routing key.
const defaultExchange = "amq.default"

const (
	nameKey     = "messaging.destination.name"
	templateKey = "messaging.destination.template"
)

// sentTo returns {exchange}:{routing key}, omitting an empty part.
func (r *replies) sentTo(m *client.Message) destination {
	key := r.template(m.RoutingKey)
	return destination{
		name: join(m.Exchange, m.RoutingKey, ""), template: join(m.Exchange, key, ""),
		// With the default exchange, the routing key is the name of a queue.
		bounded: cmp.Or(m.Exchange, key, defaultExchange),
	}
}

// consumedFrom returns {exchange}:{routing key}:{queue}, omitting empty and repeated parts.
func (r *replies) consumedFrom(d *client.Delivery) destination {
	queue := r.template(d.Queue)
	return destination{
		name:     join(d.Exchange, d.RoutingKey, d.Queue),
		template: join(d.Exchange, r.template(d.RoutingKey), queue), bounded: queue,
	}
}

func join(exchange, key, queue string) string {
	parts := make([]string, 0, 3)
	for _, part := range []string{exchange, key} {
		if part != "" {
			parts = append(parts, part)
		}
	}
	if queue != "" && queue != key {
		parts = append(parts, queue)
	}
	if len(parts) == 0 {
		return defaultExchange
	}
	return strings.Join(parts, ":")
}

// attributes returns the destination's span attributes.
func (d destination) attributes() []attribute.KeyValue {
	list := []attribute.KeyValue{attribute.String(nameKey, d.name)}
	if d.template != d.name {
		list = append(list, attribute.String(templateKey, d.template))
	}
	return list
}

// label returns the destination's metric attribute.
func (d destination) label() attribute.KeyValue {
	if d.bounded == generated {
		return attribute.String(templateKey, generated)
	}
	return attribute.String(nameKey, d.bounded)
}

// maxReplies limits the number of reply queue names in a set. The type replies keeps two such sets:
// the current one and the previous one.
const maxReplies = 4096

// replies remembers the queue names in the reply_to property of recent messages. Each client that
// sends requests has such a queue, with an arbitrary name. The type is safe for concurrent use.
type replies struct {
	mu            sync.Mutex
	names, before map[string]struct{}
}

func (r *replies) add(name string) {
	if name == "" || r.has(name) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.names == nil || len(r.names) == maxReplies {
		r.names, r.before = make(map[string]struct{}), r.names
	}
	r.names[name] = struct{}{}
}

func (r *replies) has(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, now := r.names[name]
	_, before := r.before[name]
	return now || before
}

// template returns the placeholder for a per-client queue's name. It returns other names unchanged.
func (r *replies) template(name string) string {
	if strings.HasPrefix(name, "amq.gen-") || strings.HasPrefix(name, "amq.rabbitmq.reply-to") || (name != "" && r.has(name)) {
		return generated
	}
	return name
}
