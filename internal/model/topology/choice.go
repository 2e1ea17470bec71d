package topology

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// choices is the routing index of an exchange that sends each message through only one of its bindings.
// The choice depends on the set of bindings, but not on the order in which they were made. So all brokers
// agree, also after a restart, a restore or an import.
//
// Invariant: the list is sorted by compareBindings. Adding or removing a binding is O(n).
type choices []choice

type choice struct {
	binding *binding
	seed    uint64  // hash of the destination's name, plus 1 for an exchange, which may share a queue's name
	weight  float64 // used only by consistentHash
}

func (c choices) find(b *binding) int {
	i, _ := slices.BinarySearchFunc(c, b, func(one choice, b *binding) int { return compareBindings(one.binding, b) })
	return i
}

func (c *choices) add(b *binding) {
	// Only consistentHash uses the weight, and the op that binds has already validated the key for that kind.
	weight, _ := parseWeight(b.key)
	i := c.find(b)
	seed := StableHash(b.destination()) + uint64(boolInt(b.exchange != nil))
	*c = slices.Insert(*c, i, choice{b, seed, float64(weight)})
}

// remove removes b. REQUIRES: b was added.
func (c *choices) remove(b *binding) {
	i := c.find(b)
	*c = slices.Delete(*c, i, i+1)
}

// choose adds the one destination that x chooses for the message, if x has bindings. The walk w holds the message,
// and collects its destinations.
func (x *exchange) choose(w *walk) {
	c := x.choices
	if len(c) == 0 {
		return
	}
	var b *binding
	switch x.kind {
	case consistentHash:
		b = c.rendezvous(x.hashOf(w))
	case modulusHash:
		b = c[StableHash(w.Key)%uint64(len(c))].binding
	case random:
		b = c[w.draw()%uint64(len(c))].binding
	case localRandom:
		b = c.preferLocal(w)
	}
	w.follow(b)
}

// rendezvous returns the binding with the highest score for a hash (Schindelhauer and Schomaker, "Weighted
// distributed hash tables", 2005). A score depends on no other binding, so a new destination takes some keys from
// the old destinations, but no key moves from one old destination to another. Several bindings to one destination
// have the same seed, so only the one with the largest weight can win. A hash ring would be faster for thousands of
// bindings, but needs memory for each unit of weight. O(n).
func (c choices) rendezvous(hash uint64) (best *binding) {
	highest := 0.0
	for _, one := range c {
		// Turn 52 bits of a hash of message and destination into a fraction. With the paper's formula for the
		// score, each destination then wins in proportion to its weight.
		uniform := (float64(mix(hash^one.seed)>>12) + 0.5) / (1 << 52) // above 0 and below 1
		if score := one.weight / -math.Log(uniform); score > highest {
			best, highest = one.binding, score
		}
	}
	return best
}

// preferLocal returns a random binding to a local queue, or any random binding if no queue is local. A queue is
// local if this broker leads it. Without a local queue, RabbitMQ drops the message. That would be unsafe here,
// because the cluster chooses a durable queue's leader, so a client can't ensure that a queue is local. O(n).
func (c choices) preferLocal(w *walk) *binding {
	chosen, local := c[w.draw()%uint64(len(c))].binding, uint64(0)
	for _, one := range c {
		if w.IsLocal != nil && w.IsLocal(one.binding.queue) {
			// The n-th local queue wins with the probability 1/n, so all local queues are equally likely.
			local++
			if w.draw()%local == 0 {
				chosen = one.binding
			}
		}
	}
	return chosen
}

// draw returns the next of the pseudo-random numbers of SplitMix64, whose seed the caller of RouteMessage gives in
// Message.Chance. It sets w.varies, which says that the route depends on more than the routing keys, and must not be
// cached.
func (w *walk) draw() uint64 {
	w.varies = true
	w.Chance += 0x9e3779b97f4a7c15
	return mix(w.Chance)
}

// StableHash returns FNV-1a of the text, passed through SplitMix64's finalizer. The function must never
// change, because every release must send a key to the same queue.
func StableHash[Text string | []byte](text Text) uint64 {
	hash := uint64(14695981039346656037)
	for i := range len(text) {
		hash = (hash ^ uint64(text[i])) * 1099511628211
	}
	return mix(hash)
}

// mix is SplitMix64's finalizer: each bit of n affects all bits of the result.
func mix(n uint64) uint64 {
	n = (n ^ n>>30) * 0xbf58476d1ce4e5b9
	n = (n ^ n>>27) * 0x94d049bb133111eb
	return n ^ n>>31
}

// These arguments of an exchange of ConsistentHashKind replace the routing key as the hashed value.
const (
	hashPropertyArgument = "hash-property"
	hashHeaderArgument   = "hash-header"
	hashOnArgument       = "x-hash-on" // LavinMQ's name for hashHeaderArgument
)

// hashOf returns the hash of the value by which an exchange of ConsistentHashKind routes. A missing value
// counts as an empty text, and an integer as its decimal digits, because clients differ in the types
// that they send.
func (x *exchange) hashOf(w *walk) uint64 {
	var digits [20]byte
	if name, given := cmp.Or(x.Arguments[hashHeaderArgument], x.Arguments[hashOnArgument]).(string); given {
		v := w.parsedHeaders()[name]
		if n, isInteger := amqp.Integer(v); isInteger {
			return StableHash(strconv.AppendInt(digits[:0], n, 10))
		}
		switch v := v.(type) {
		case nil:
			return StableHash("")
		case string:
			return StableHash(v)
		case []byte:
			return StableHash(v)
		}
		return StableHash(fieldvalue.Encode(v))
	}
	var text []byte
	switch x.Arguments[hashPropertyArgument] {
	case nil:
		return StableHash(w.Key)
	case "message_id":
		text, _ = w.Properties.MessageID()
	case "correlation_id":
		text, _ = w.Properties.CorrelationID()
	case "timestamp":
		if seconds, given := w.Properties.Timestamp(); given {
			text = strconv.AppendUint(digits[:0], seconds, 10)
		}
	}
	w.varies = true // The route depends on a property. For a header, parsedHeaders sets this flag.
	return StableHash(text)
}

// checkHashArguments validates the arguments of an exchange of ConsistentHashKind. The texts are RabbitMQ's.
func checkHashArguments(arguments amqp.Table, what string) *amqp.Error {
	var given []string
	for _, name := range []string{hashHeaderArgument, hashOnArgument, hashPropertyArgument} {
		if refusal := checkText(arguments, name, what); refusal != nil {
			return refusal
		}
		if arguments[name] != nil {
			given = append(given, name)
		}
	}
	if len(given) > 1 {
		return amqp.PreconditionFailed("%s and %s are mutually exclusive", given[0], given[1])
	}
	switch property := arguments[hashPropertyArgument]; property {
	case nil, "message_id", "correlation_id", "timestamp":
		return nil
	default:
		return amqp.PreconditionFailed("Unsupported property: %s", property)
	}
}

// maxWeight is the largest weight of a binding from an exchange of ConsistentHashKind.
const maxWeight = 10000

// parseWeight reads a binding's key as its weight.
func parseWeight(key string) (int, *amqp.Error) {
	weight, err := strconv.Atoi(key)
	switch {
	case err != nil:
		return 0, amqp.PreconditionFailed("The binding key must be an integer: %s", fieldvalue.AppendTerm(nil, key))
	case weight < 1:
		return 0, amqp.PreconditionFailed("The binding key must be greater than 0")
	case weight > maxWeight:
		return 0, amqp.PreconditionFailed("The binding key must not be greater than %d", maxWeight)
	}
	return weight, nil
}

// checkLocalBinding validates a binding from an exchange of LocalRandomKind.
func checkLocalBinding(b *Binding) *amqp.Error {
	switch {
	case b.RoutingKey != "":
		return amqp.PreconditionFailed("Non empty binding '%s' key not permitted", b.RoutingKey)
	case b.ToExchange:
		return amqp.PreconditionFailed("%s has the type %s, so only queues can be bound to it", describe(ExchangeKind, b.Vhost, b.Source), LocalRandomKind)
	}
	return nil
}
