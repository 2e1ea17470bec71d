package topology

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These are the exchange types that RabbitMQ or its plugins add to AMQP's four; see docs/messaging/exchanges.md.
const (
	ConsistentHashKind = "x-consistent-hash"
	ModulusHashKind    = "x-modulus-hash"
	RandomKind         = "x-random"
	LocalRandomKind    = "x-local-random"
	RecentHistoryKind  = "x-recent-history"
	// An exchange of DelayedKind routes at once, like the type that its delayedTypeArgument names. The queues then
	// delay the messages: see delay_queue.go.
	DelayedKind = "x-delayed-message"
	// An exchange of DeduplicationKind routes as a fanout exchange. The queues drop the duplicates.
	DeduplicationKind = "x-message-deduplication"
)

// delayedTypeArgument names the type as which an exchange of DelayedKind behaves.
const delayedTypeArgument = "x-delayed-type"

// kind is the way in which an exchange routes.
type kind uint8

const (
	noKind kind = iota
	direct
	fanout
	topic
	headers
	// The remaining kinds choose one binding for each message: see choice.go.
	consistentHash
	modulusHash
	random
	localRandom
)

// kinds maps each result of Exchange.EffectiveKind to its way of routing.
var kinds = map[string]kind{
	"direct": direct, "fanout": fanout, "topic": topic, "headers": headers,
	UpstreamExchangeKind: fanout, DeduplicationKind: fanout, RecentHistoryKind: fanout,
	ConsistentHashKind: consistentHash, ModulusHashKind: modulusHash, RandomKind: random, LocalRandomKind: localRandom,
}

// EffectiveKind returns the type as which the exchange behaves. The result is e.Kind, unless e.Kind is
// DelayedKind.
func (e *Exchange) EffectiveKind() string {
	if e.Kind != DelayedKind {
		return e.Kind
	}
	name, _ := e.Arguments[delayedTypeArgument].(string)
	return name
}

// Delays reports whether the exchange was declared as delaying: by the type of RabbitMQ's plugin, or by LavinMQ's
// argument.
func (e *Exchange) Delays() bool {
	return e.Kind == DelayedKind || e.Arguments["x-delayed-exchange"] == true
}

// IsKnownKind reports whether this release has the exchange type.
func IsKnownKind(name string) bool { return kinds[name] != noKind || name == DelayedKind }

// ExchangeKinds lists the types that clients can use, sorted by name. It omits
// UpstreamExchangeKind, which only federation links use.
func ExchangeKinds() []string {
	names := append(slices.Collect(maps.Keys(kinds)), DelayedKind)
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return name == UpstreamExchangeKind })
}

// CheckNewExchange validates a new exchange. It returns 406 for an unknown kind, for an invalid
// argument, or if the arguments are too large.
func CheckNewExchange(e *Exchange) *amqp.Error {
	what := describe(ExchangeKind, e.Vhost, e.Name)
	return cmp.Or(checkKind(e, what), checkText(e.Arguments, "alternate-exchange", what),
		checkDeduplication(e.Arguments, e.EffectiveKind() == DeduplicationKind, what), checkArgumentsSize(what, e.Arguments))
}

// checkKind validates an exchange's type, and the arguments that belong to that type.
func checkKind(e *Exchange, what string) *amqp.Error {
	name := e.EffectiveKind()
	switch {
	case e.Kind == DelayedKind && name == "":
		return amqp.PreconditionFailed("Invalid argument, 'x-delayed-type' must be an existing exchange type, for %s", what)
	case name == DelayedKind:
		return amqp.PreconditionFailed("Invalid argument, 'x-delayed-message' can't be used for 'x-delayed-type', for %s", what)
	case kinds[name] == noKind:
		return UnknownExchangeKind(name)
	case name == UpstreamExchangeKind:
		return checkUpstreamExchange(e)
	case name == ConsistentHashKind:
		return checkHashArguments(e.Arguments, what)
	case name == RecentHistoryKind:
		return checkHistoryLength(e.Arguments)
	}
	return nil
}

// checkText refuses an argument that is present but is not a string.
func checkText(arguments amqp.Table, name, what string) *amqp.Error {
	v, found := arguments[name]
	if _, isText := v.(string); found && !isText {
		return amqp.PreconditionFailed("invalid type '%s' for arg '%s' in %s", fieldvalue.Type(v), name, what)
	}
	return nil
}

// CheckBinding returns 406 if the type of the exchange "from" does not allow the binding.
func CheckBinding(from *Exchange, b *Binding) *amqp.Error {
	switch kinds[from.EffectiveKind()] {
	case headers:
		return checkMatch(b.Arguments)
	case consistentHash:
		_, refusal := parseWeight(b.RoutingKey)
		return refusal
	case localRandom:
		return checkLocalBinding(b)
	}
	return nil
}
