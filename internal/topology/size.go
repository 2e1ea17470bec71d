package topology

import "github.com/mirrormq/mirrormq/internal/amqp"

// MaxArguments bounds the arguments of an exchange, a queue or a binding that is to be made,
// in bytes as AMQP encodes them. Every broker has them in memory for as long as the object is
// there.
const MaxArguments = 8 << 10

// What objects take in a broker's memory, in bytes, beside their names and arguments:
// measured, with what their group and the HTTP side keep of a queue.
const (
	vhostSize    = 4096 // with the predeclared exchanges
	queueSize    = 2048
	exchangeSize = 512
	policySize   = 4096
	bindingSize  = 768
	fieldSize    = 96 // of a table or an array
)

// Size is about what the topology's vhosts and all that is in them take in memory, in bytes.
// O(vhosts + policies + parameters).
func (s *State) Size() (size int64) {
	for _, h := range s.vhosts {
		size += vhostSize + int64(len(h.Description)) + h.size
		for _, p := range h.policies.byKey {
			size += policySize + int64(len(p.Pattern)) + valueSize(p.Definition)
		}
		size += parametersSize(h.parameters)
	}
	size += parametersSize(s.parameters)
	return size
}

func parametersSize(parameters map[parameterKey]string) (size int64) {
	for _, value := range parameters {
		size += fieldSize + int64(len(value))
	}
	return size
}

func (q *Queue) size() int64 { return queueSize + int64(len(q.Name)) + valueSize(q.Arguments) }

func (e *Exchange) size() int64 { return exchangeSize + int64(len(e.Name)) + valueSize(e.Arguments) }

func (b *binding) size() int64 {
	return bindingSize + int64(len(b.key)+len(b.arguments)) + valueSize(b.table)
}

// valueSize is what a field's value takes beside its place.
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

// CheckNewBinding refuses a binding whose arguments are too large: 406. It is asked only where
// there is no such binding yet.
func CheckNewBinding(b *Binding) *amqp.Error {
	kind := QueueKind
	if b.ToExchange {
		kind = ExchangeKind
	}
	return checkArguments("a binding to "+describe(kind, b.Vhost, b.Destination), b.Arguments)
}

// checkArguments refuses arguments that are too large. What was committed is never asked for
// them: what exists above a limit stays usable.
func checkArguments(what string, arguments amqp.Table) *amqp.Error {
	if len(arguments) == 0 {
		return nil
	}
	encoded, err := amqp.AppendTable(nil, arguments)
	if err != nil || len(encoded) <= MaxArguments {
		return nil // What can't be encoded is refused where it would be.
	}
	return amqp.PreconditionFailed("arguments of %d bytes, where at most %d are allowed, for %s", len(encoded), MaxArguments, what)
}
