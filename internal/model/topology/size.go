package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These are the measured memory costs of objects in bytes, without names and arguments. queueSize includes the
// queue's state in its group and in the HTTP server. The sizes of queues and bindings decide whether an op exceeds
// MQTT's limits (mqtt_limits.go). All replicas must refuse the same ops, so a change of those two sizes needs a new
// format level.
const (
	vhostSize      = 4096 // with the predeclared exchanges
	queueSize      = 2048
	exchangeSize   = 512
	policySize     = 4096
	bindingSize    = 768
	assignmentSize = 256 // the assignment of a link to a broker
	fieldSize      = 96  // per field of a table or an array
)

// Size estimates the memory of all vhosts and their contents, in bytes. It leaves out MQTT's state and
// SessionQueuesSize, which have their own limits. O(vhosts + policies + parameters).
func (s *State) Size() (size int64) {
	for _, h := range s.vhosts {
		size += vhostSize + int64(len(h.Description)) + h.size
		for p := range h.policies.All {
			size += policySize + int64(len(p.Pattern)) + valueSize(p.Definition)
		}
	}
	count, bytes := s.parameters.Size()
	size += fieldSize*count + bytes
	size += assignmentSize * int64(s.links.Len())
	for _, value := range s.migration.progress.Values() {
		size += fieldSize + int64(len(value))
	}
	return size
}

// SessionQueuesSize estimates the memory of the MQTT sessions' queues and their bindings, in bytes. O(vhosts).
func (m *MQTT) SessionQueuesSize() (size int64) {
	for _, h := range m.vhosts {
		size += h.sessionQueuesSize
	}
	return size
}

func (q *Queue) size() int64 {
	return queueSize + int64(len(q.Name)) + valueSize(q.Arguments) + valueSize(amqp.Table(q.Overrides()))
}

func (e *Exchange) size() int64 { return exchangeSize + int64(len(e.Name)) + valueSize(e.Arguments) }

func (b *binding) size() int64 {
	return bindingSize + int64(len(b.key)+len(b.arguments)) + valueSize(b.table)
}

// valueSize returns the memory that a field's value uses in addition to fieldSize.
func valueSize(v any) (size int64) {
	switch v := v.(type) {
	case string:
		return int64(len(v))
	case []byte:
		return int64(len(v))
	case []any:
		for _, element := range v {
			size += fieldSize + valueSize(element)
		}
	case amqp.Table:
		for name, value := range v {
			size += fieldSize + int64(len(name)) + valueSize(value)
		}
	}
	return size
}

// CheckNewBinding returns an error with code 406 if a binding's arguments are too large. Call it
// only if the binding does not exist yet.
func CheckNewBinding(b *Binding) *amqp.Error {
	kind := QueueKind
	if b.ToExchange {
		kind = ExchangeKind
	}
	return checkArgumentsSize("a binding to "+describe(kind, b.Vhost, b.Destination), b.Arguments)
}

// checkArgumentsSize refuses arguments that are too large. Committed objects are never checked, so
// existing objects above the limit stay usable.
func checkArgumentsSize(what string, arguments amqp.Table) *amqp.Error {
	if len(arguments) == 0 {
		return nil
	}
	encoded, err := amqp.AppendTable(nil, arguments)
	if err != nil || len(encoded) <= objects.MaxArguments {
		return nil // An encoding error is reported later, when the op is built.
	}
	return amqp.PreconditionFailed("arguments of %d bytes, where at most %d are allowed, for %s", len(encoded), objects.MaxArguments, what)
}

// Growth is the memory that new objects add to State.Size, and to MQTT.SessionQueuesSize.
type Growth struct{ Topology, SessionQueues int64 }

func (g *Growth) add(ofSession bool, size int64) {
	if ofSession {
		g.SessionQueues += size
	} else {
		g.Topology += size
	}
}

// NewSize estimates the memory that new objects will use.
func NewSize(queues []*Queue, exchanges []*Exchange, bindings []Binding) (g Growth) {
	for _, q := range queues {
		g.add(isSessionQueue(q.Name), q.size())
	}
	for _, x := range exchanges {
		g.Topology += x.size()
	}
	for i := range bindings {
		b := &bindings[i]
		// A binding keeps its arguments twice: as a table, and encoded.
		g.add(!b.ToExchange && isSessionQueue(b.Destination), bindingSize+int64(len(b.RoutingKey))+2*valueSize(b.Arguments))
	}
	return g
}
