package topology

import (
	"strconv"

	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Deduplication drops a message whose key, the value of a header, was seen before. A queue or an exchange can ask
// for it, but the queues always do the dropping. For an exchange, routing therefore reports which queues the
// message reaches through that exchange: see Deduplicated.

// These arguments configure deduplication, for queues and for exchanges. The names come from
// RabbitMQ's plugin and from LavinMQ.
const (
	deduplicationArgument = "x-message-deduplication"
	cacheSizeArgument     = "x-cache-size"
	cacheTTLArgument      = "x-cache-ttl"
	// keyHeaderArgument names the header that holds the key. Without this argument, the key is in the header
	// "x-deduplication-header".
	keyHeaderArgument = "x-deduplication-header"
)

// Deduplication holds the deduplication arguments of a queue or an exchange.
type Deduplication struct {
	Header    string // "" if deduplication is off
	Size, TTL int64  // how many keys are remembered, and for how many milliseconds; 0 if the argument is absent
}

// parseDeduplication reads the arguments of an object that deduplicates. If one of them is invalid, it returns the
// zero value with the name and the fault of that argument. A new object is refused for that. But an earlier release
// may have stored an object with an invalid argument, and that object works without deduplication.
func parseDeduplication(argument func(name string) any) (d Deduplication, name, fault string) {
	d.Header = keyHeaderArgument // The default header has the same name as the argument.
	if v := argument(keyHeaderArgument); v != nil {
		if fault := fieldvalue.CheckHeaderName(v); fault != "" {
			return Deduplication{}, keyHeaderArgument, fault
		}
		d.Header, _ = v.(string)
	}
	const notPositive = `"expected a positive integer"`
	if v := argument(cacheSizeArgument); v != nil {
		d.Size = integerOrDigits(v)
		if d.Size < 1 {
			return Deduplication{}, cacheSizeArgument, notPositive
		}
	}
	if v := argument(cacheTTLArgument); v != nil {
		d.TTL = integerOrDigits(v)
		if d.TTL < 1 {
			return Deduplication{}, cacheTTLArgument, notPositive
		}
	}
	return d, "", ""
}

// integerOrDigits returns the value of an integer or of a number as text, which the plugin accepts
// too. It returns 0 for anything else.
func integerOrDigits(v any) int64 {
	if text, is := v.(string); is {
		n, _ := strconv.ParseInt(text, 10, 64)
		return n
	}
	n, _ := amqp.Integer(v)
	return n
}

// checkDeduplication validates the arguments of a new queue or exchange. The flag byType is set for an exchange of
// the type DeduplicationKind, which deduplicates even without the argument that turns deduplication on.
func checkDeduplication(arguments amqp.Table, byType bool, what string) *amqp.Error {
	on, found := arguments[deduplicationArgument]
	if found && !fieldvalue.IsBool(on) {
		return invalidArgument(deduplicationArgument, what, fieldvalue.Unacceptable(on))
	}
	if on == true || byType {
		if _, name, fault := parseDeduplication(func(name string) any { return arguments[name] }); fault != "" {
			return invalidArgument(name, what, fault)
		}
	}
	return nil
}

// CheckQueueLevel returns 406 if a new queue needs a higher format level. An older leader would turn a stream's
// deduplication off.
func CheckQueueLevel(q *Queue, level uint64) *amqp.Error {
	if level < streamKeysLevel && QueueType(q.Arguments) == "stream" && q.Arguments[deduplicationArgument] == true {
		return amqp.PreconditionFailed("deduplication in %s needs format level %d, because it is a stream: %s",
			describe(QueueKind, q.Vhost, q.Name), streamKeysLevel, LevelAdvice)
	}
	return nil
}

// Deduplication returns the queue's deduplication, from its arguments and its policies.
func (q *Queue) Deduplication() (d Deduplication) {
	on := q.Argument(deduplicationArgument)
	if applied := q.Policies(); on == nil && applied != nil && applied.Overrides()["message-deduplication"] == nil {
		// q.Argument looks for a policy key without the "x-". But the key of RabbitMQ's plugin keeps that prefix.
		on = applied.Definition[deduplicationArgument]
	}
	if on == true {
		d, _, _ = parseDeduplication(q.Argument)
	}
	return d
}

// deduplicationOf returns an exchange's deduplication, or nil.
func deduplicationOf(e *Exchange) *Deduplication {
	if e.EffectiveKind() != DeduplicationKind && e.Arguments[deduplicationArgument] != true {
		return nil
	}
	if d, _, fault := parseDeduplication(func(name string) any { return e.Arguments[name] }); fault == "" {
		return &d
	}
	return nil
}

// Deduplicated lists the queues that a message reaches only through deduplicating exchanges. If there are several such
// exchanges on the way to a queue, the queue is listed under the first one, and only that exchange's settings apply.
type Deduplicated struct {
	Exchange string
	Deduplication
	Queues []*Queue
}

// visitDeduplicating finishes routing a message. The walk w is the state of that routing, and w.dst holds the queues
// found so far. RouteMessage has skipped the given deduplicating exchanges, so the message reaches those queues
// without deduplication. The result lists the further queues that each skipped exchange adds.
func (v *vhost) visitDeduplicating(w *walk, exchanges []*exchange) (found []Deduplicated) {
	reached := make(map[*Queue]bool)
	for _, q := range w.dst {
		reached[q] = true
	}
	for _, x := range exchanges {
		firstNewQueue, nextExchange := len(w.dst), w.exchanges.Len()
		// Visit x, and then each exchange that these visits add to the walk.
		v.visit(x, w)
		for ; nextExchange < w.exchanges.Len(); nextExchange++ {
			v.visit(w.exchanges.At(nextExchange), w)
		}
		behind := Deduplicated{Exchange: x.Name, Deduplication: *x.deduplication}
		for _, q := range w.dst[firstNewQueue:] {
			if !reached[q] {
				reached[q] = true
				behind.Queues = append(behind.Queues, q)
			}
		}
		if len(behind.Queues) > 0 {
			found = append(found, behind)
		}
	}
	return found
}
