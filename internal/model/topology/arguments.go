package topology

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func sortedKeys(t amqp.Table) []string { return slices.Sorted(maps.Keys(t)) }

// argumentRule validates one queue argument. Its check function returns "" if the argument is valid,
// and otherwise the Erlang term with which RabbitMQ's error text ends.
type argumentRule struct {
	name            string
	classic, quorum bool // the queue types that support the argument
	check           func(v any, arguments amqp.Table) string
}

// argumentRules lists the rules in the order in which RabbitMQ checks them. MirrorMQ's extensions
// come last.
var argumentRules = []argumentRule{
	{"x-expires", true, true, checkExpires},
	{"x-message-ttl", true, true, checkTTL},
	{"x-dead-letter-exchange", true, true, checkString},
	{"x-dead-letter-routing-key", true, true, checkDeadLetterKey},
	{"x-dead-letter-strategy", false, true, oneOf("invalid_dlx_strategy", "at-most-once", "at-least-once")},
	{"x-max-length", true, true, checkCount},
	{"x-max-length-bytes", true, true, checkCount},
	{"x-max-in-memory-length", false, true, checkCount},
	{"x-max-in-memory-bytes", false, true, checkCount},
	{"x-max-priority", true, false, checkPriority},
	{"x-overflow", true, true, oneOf("invalid_overflow", "drop-head", "reject-publish", "reject-publish-dlx")},
	{"x-queue-mode", true, false, oneOf(`"unsupported queue mode '%s'"`, "default", "lazy")},
	{"x-queue-version", true, false, checkVersion},
	{"x-single-active-consumer", true, true, checkBool},
	{"x-quorum-initial-group-size", false, true, checkSize},
	{"x-queue-leader-locator", true, true,
		oneOf("invalid_queue_locator_arg", "client-local", "balanced", "random", "least-leaders", "min-masters")},
	{"x-queue-master-locator", true, false, nil},
	{"x-delivery-limit", false, true, nil},
	{"x-delayed-retry-type", true, true, oneOf(`"unsupported delayed retry type '%s'"`, "disabled", "all", "failed", "returned")},
	{"x-delayed-retry-min", true, true, checkSize},
	{"x-delayed-retry-max", true, true, checkSize},
	{"x-delayed-retry-multiplier", true, true, checkSize},
	{"x-consumer-timeout", true, true, checkConsumerTimeout},
	{"x-ack-quorum", true, true, checkAckQuorum},
	{"x-copies", true, true, checkSize},
	{groupHeaderArgument, true, true, checkHeaderName},
}

var checkQueueType = oneOf(`"unsupported queue type '%s'"`, "classic", "quorum")

// CheckNewQueue validates the arguments and properties of a new queue. It returns nil, or the same
// 406 error as RabbitMQ 3.10. It reads the fields Vhost, Name, Arguments, Durable, Exclusive and
// AutoDelete. An empty Name means a server-named queue. For an existing queue, use
// CheckQueueEquivalent instead.
func CheckNewQueue(q *Queue) *amqp.Error {
	what := describe(QueueKind, q.Vhost, q.Name)
	arguments := q.Arguments
	if v, found := arguments["x-dead-letter-exchange"]; found {
		if _, ok := v.(string); !ok {
			return amqp.PreconditionFailed("invalid type '%s' for arg 'x-dead-letter-exchange' in %s", FieldType(v), what)
		}
	}
	if v, found := arguments["x-queue-type"]; found {
		if term := checkQueueType(v, arguments); term != "" {
			return invalidArgument("x-queue-type", what, term)
		}
	}
	quorum := QueueType(arguments) == "quorum"
	for i := range argumentRules {
		rule := &argumentRules[i]
		v, found := arguments[rule.name]
		if !found || rule.check == nil || quorum && !rule.quorum || !quorum && !rule.classic {
			continue
		}
		if term := rule.check(v, arguments); term != "" {
			return invalidArgument(rule.name, what, term)
		}
	}
	if e := checkDeduplication(arguments, false, what); e != nil {
		return e
	}
	if e := checkForeignArguments(arguments, what, quorum); e != nil {
		return e
	}
	if quorum {
		if e := checkQuorumProperties(q, what); e != nil {
			return e
		}
	}
	return checkArguments(what, arguments)
}

// WithoutOnceIgnored returns a copy of the arguments without those that release 0.2.0 ignored. That
// release stored any value for them, so its exports may have invalid ones.
func WithoutOnceIgnored(arguments amqp.Table) amqp.Table {
	if checkArguments("", arguments) != nil {
		return arguments // Every release refuses arguments that are too large.
	}
	rest := maps.Clone(arguments)
	for _, name := range [...]string{
		"x-delayed-retry-type", "x-delayed-retry-min", "x-delayed-retry-max", "x-delayed-retry-multiplier",
		"x-consumer-timeout", groupHeaderArgument, deduplicationArgument,
	} {
		delete(rest, name)
	}
	return rest
}

func invalidArgument(name, what, term string) *amqp.Error {
	return amqp.PreconditionFailed("invalid arg '%s' for %s: %s", name, what, term)
}

// checkForeignArguments refuses arguments that only the other queue type supports. RabbitMQ checks
// them in wire order. A Table has no order, so this function checks them in the order of their names.
func checkForeignArguments(arguments amqp.Table, what string, quorum bool) *amqp.Error {
	if len(arguments) == 0 {
		return nil
	}
	for _, name := range sortedKeys(arguments) {
		i := slices.IndexFunc(argumentRules, func(r argumentRule) bool { return r.name == name })
		if i < 0 {
			continue
		}
		if quorum && !argumentRules[i].quorum {
			return amqp.PreconditionFailed("invalid arg '%s' for %s of queue type rabbit_quorum_queue", name, what)
		}
		if !quorum && !argumentRules[i].classic {
			return amqp.PreconditionFailed("invalid arg '%s' for %s of queue type rabbit_classic_queue", name, what)
		}
	}
	return nil
}

// checkQuorumProperties refuses properties that a quorum queue can't have.
func checkQuorumProperties(q *Queue, what string) *amqp.Error {
	switch {
	case q.Name == "":
		return amqp.PreconditionFailed("Cannot declare a server-named queue for type rabbit_quorum_queue")
	case q.AutoDelete:
		return amqp.PreconditionFailed("invalid property 'auto-delete' for %s", what)
	case q.Exclusive:
		return amqp.PreconditionFailed("invalid property 'exclusive-owner' for %s", what)
	case !q.Durable:
		return amqp.PreconditionFailed("invalid property 'non-durable' for %s", what)
	}
	return nil
}

// checkMatch returns 406 for an invalid x-match in a binding from a headers exchange.
func checkMatch(arguments amqp.Table) *amqp.Error {
	v, found := arguments["x-match"]
	if !found {
		return nil
	}
	switch v := v.(type) {
	case string:
		switch v {
		case "all", "any", "all-with-x", "any-with-x":
			return nil
		}
		return amqp.PreconditionFailed("Invalid x-match field value %s; expected all, any, all-with-x, or any-with-x", appendTerm(nil, v))
	default:
		return amqp.PreconditionFailed("Invalid x-match field type %s (value %s); expected longstr", FieldType(v), appendTerm(nil, v))
	}
}

func checkInteger(v any) (n int64, term string) {
	n, ok := amqp.Integer(v)
	if !ok {
		return 0, fmt.Sprintf(`"expected integer, got %s"`, FieldType(v))
	}
	return n, ""
}

func checkCount(v any, _ amqp.Table) string {
	n, term := checkInteger(v)
	if term == "" && n < 0 {
		return fmt.Sprintf("{value_negative,%d}", n)
	}
	return term
}

// checkConsumerTimeout also accepts a number that is written as text, as RabbitMQ does. Such a value has
// no effect, because release 0.3.0 gives it none.
func checkConsumerTimeout(v any, arguments amqp.Table) string {
	if text, is := v.(string); is {
		if _, err := strconv.ParseUint(text, 10, 63); err == nil {
			return ""
		}
	}
	return checkCount(v, arguments)
}

// maxExpiry is ten years in ms, RabbitMQ's longest time to live.
const maxExpiry = 315360000000

func checkTTL(v any, arguments amqp.Table) string {
	if term := checkCount(v, arguments); term != "" {
		return term
	}
	if n, _ := amqp.Integer(v); n > maxExpiry {
		return fmt.Sprintf("{value_too_large,%d}", n)
	}
	return ""
}

func checkExpires(v any, arguments amqp.Table) string {
	if n, ok := amqp.Integer(v); ok && n == 0 {
		return "{value_zero,0}"
	}
	return checkTTL(v, arguments)
}

func checkSize(v any, arguments amqp.Table) string {
	if n, ok := amqp.Integer(v); ok && n == 0 {
		return "{value_zero,0}"
	}
	return checkCount(v, arguments)
}

func checkPriority(v any, arguments amqp.Table) string {
	if term := checkCount(v, arguments); term != "" {
		return term
	}
	if n, _ := amqp.Integer(v); n > 255 {
		return fmt.Sprintf("{max_value_exceeded,%d}", n)
	}
	return ""
}

func checkVersion(v any, arguments amqp.Table) string {
	if term := checkCount(v, arguments); term != "" {
		return term
	}
	if n, _ := amqp.Integer(v); n != 1 && n != 2 {
		return fmt.Sprintf(`"unsupported queue version '%d'"`, n)
	}
	return ""
}

func unacceptable(v any) string { return fmt.Sprintf("{unacceptable_type,%s}", FieldType(v)) }

func checkBool(v any, _ amqp.Table) string {
	if _, ok := v.(bool); !ok {
		return unacceptable(v)
	}
	return ""
}

func checkString(v any, _ amqp.Table) string {
	if _, ok := v.(string); !ok {
		return unacceptable(v)
	}
	return ""
}

func checkDeadLetterKey(v any, arguments amqp.Table) string {
	if _, ok := v.(string); !ok {
		return unacceptable(v)
	}
	if _, found := arguments["x-dead-letter-exchange"]; !found {
		return "routing_key_but_no_dlx_defined"
	}
	return ""
}

// oneOf returns a check that accepts only the allowed strings. For any other string, the check returns
// the given Erlang term. A term in double quotes must contain a %s for the rejected value.
func oneOf(term string, allowed ...string) func(any, amqp.Table) string {
	return func(v any, _ amqp.Table) string {
		s, ok := v.(string)
		if !ok {
			return unacceptable(v)
		}
		if slices.Contains(allowed, s) {
			return ""
		}
		if term[0] == '"' {
			return fmt.Sprintf(term, s)
		}
		return term
	}
}

func checkAckQuorum(v any, _ amqp.Table) string {
	if _, ok := AckQuorum(v); !ok {
		return "invalid_ack_quorum"
	}
	return ""
}

// AckQuorum parses an x-ack-quorum argument or header: "leader", "majority", "all", or a positive
// number of copies as an integer or a string. It returns any of the three words unchanged, and a
// number as a decimal string.
func AckQuorum(v any) (string, bool) {
	if s, ok := v.(string); ok {
		switch s {
		case "leader", "majority", "all":
			return s, true
		}
		n, err := strconv.Atoi(s)
		return strconv.Itoa(n), err == nil && n > 0
	}
	n, ok := amqp.Integer(v)
	return strconv.FormatInt(n, 10), ok && n > 0
}

// CheckAckQuorum returns 406 if the queue's numeric ack quorum exceeds its group's number of
// copies.
func CheckAckQuorum(q *Queue, copies int) *amqp.Error {
	if n, err := strconv.Atoi(q.AckQuorum); err == nil && n > copies {
		return amqp.PreconditionFailed("ack quorum %d of %s is above the %d copies of its group", n, describe(QueueKind, q.Vhost, q.Name), copies)
	}
	return nil
}

// CheckConsumeArguments validates the arguments of basic.consume. It returns nil or RabbitMQ's 406.
func CheckConsumeArguments(q *Queue, arguments amqp.Table) *amqp.Error {
	if len(arguments) == 0 {
		return nil
	}
	what := fmt.Sprintf("queue '%s' in vhost '%s'", q.Name, q.Vhost)
	if v, found := arguments["x-priority"]; found {
		if _, ok := amqp.Integer(v); !ok {
			return invalidArgument("x-priority", what, fmt.Sprintf(`"expected integer, got %s"`, FieldType(v)))
		}
	}
	if v, found := arguments["x-consumer-timeout"]; found {
		if term := checkConsumerTimeout(v, arguments); term != "" {
			return invalidArgument("x-consumer-timeout", what, term)
		}
	}
	if v, found := arguments["x-cancel-on-ha-failover"]; found {
		if term := checkBool(v, arguments); term != "" {
			return invalidArgument("x-cancel-on-ha-failover", what, term)
		}
	}
	if _, found := arguments["x-stream-offset"]; found {
		return amqp.PreconditionFailed("invalid arg 'x-stream-offset' for %s of queue type rabbit_%s_queue", what, QueueType(q.Arguments))
	}
	return nil
}
