package topology

import (
	"cmp"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Binding routes messages that match RoutingKey and Arguments from Source to Destination.
// Destination is a queue in the same vhost, or an exchange if ToExchange is set. All fields
// together identify a binding, so many bindings can have the same source and destination.
type Binding struct {
	Vhost, Source string
	ToExchange    bool
	Destination   string
	RoutingKey    string
	Arguments     amqp.Table
}

// binding is a Binding with pointers to its source and destination.
type binding struct {
	source *exchange
	// Invariant: exactly one of b.queue and b.exchange is nil.
	queue    *Queue
	exchange *exchange
	key      string
	// The arguments are stored as AppendTable encodes them, or as "" for an empty table. Equal
	// tables have equal encodings.
	arguments string
	table     amqp.Table // the same arguments, decoded
	// binding.at is this binding's index in the destination's list of bindings.
	at int
	// match is the binding's entry in the index of a headers exchange.
	match *headersMatch
}

// bindingKey identifies a binding among the bindings of one source exchange.
type bindingKey struct {
	toExchange                  bool
	destination, key, arguments string
}

func (b *binding) destination() string {
	if b.queue != nil {
		return b.queue.Name
	}
	return b.exchange.Name
}

func (b *binding) identity() bindingKey {
	return bindingKey{b.exchange != nil, b.destination(), b.key, b.arguments}
}

// incoming returns the list of all bindings to b's destination.
func (b *binding) incoming() *[]*binding {
	if b.queue != nil {
		return b.queue.in
	}
	return &b.exchange.in
}

// addIncoming adds b to its destination's list of bindings.
func (b *binding) addIncoming() {
	in := b.incoming()
	b.at = len(*in)
	*in = append(*in, b)
}

// removeIncoming removes b from its destination's list in O(1): the list's last binding takes b's place.
func (b *binding) removeIncoming() {
	in := b.incoming()
	last := len(*in) - 1
	moved := (*in)[last]
	(*in)[b.at], moved.at = moved, b.at
	(*in)[last] = nil
	*in = (*in)[:last]
}

// view returns the binding in its exported form.
func (b *binding) view() Binding {
	return Binding{
		Vhost: b.source.Vhost, Source: b.source.Name, ToExchange: b.exchange != nil,
		Destination: b.destination(), RoutingKey: b.key, Arguments: b.table,
	}
}

// compareBindings orders bindings by source, destination, key and arguments.
func compareBindings(a, b *binding) int {
	return cmp.Or(
		cmp.Compare(a.source.Name, b.source.Name),
		cmp.Compare(boolInt(a.exchange != nil), boolInt(b.exchange != nil)),
		cmp.Compare(a.destination(), b.destination()),
		cmp.Compare(a.key, b.key),
		cmp.Compare(a.arguments, b.arguments),
	)
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// encodeArguments encodes the arguments for a binding's identity.
func encodeArguments(t amqp.Table) (string, error) {
	if len(t) == 0 {
		return "", nil
	}
	b, err := amqp.AppendTable(nil, t)
	return string(b), err
}
