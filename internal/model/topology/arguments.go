package topology

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// This file validates the arguments of queues, bindings and consumers. Package catalogue rates each argument for
// each queue type: the type accepts the argument if the rating is catalogue.Taken or higher. In an error, "what"
// names the object, and "term" is the Erlang term with which RabbitMQ's text ends.

// CheckNewQueue validates the arguments and properties of a new queue. It returns nil, or the same
// 406 error as RabbitMQ 3.10. It reads the fields Vhost, Name, Arguments, Durable, Exclusive and
// AutoDelete. An empty Name means a server-named queue. For an existing queue, use
// CheckQueueEquivalent instead.
func CheckNewQueue(q *Queue) *amqp.Error {
	what := describe(QueueKind, q.Vhost, q.Name)
	arguments := q.Arguments
	// This argument and a stream's sizes have error texts of their own, so they are checked before the loop.
	if e := checkText(arguments, "x-dead-letter-exchange", what); e != nil {
		return e
	}
	queueType := QueueType(arguments)
	if queueType == "stream" {
		if e := checkStreamSizes(arguments); e != nil {
			return e
		}
	}
	for _, a := range catalogue.CheckedIn(queueType) {
		if v, found := arguments[a.Name]; found && a.In(queueType) >= catalogue.Taken {
			if term := fieldvalue.CheckArgument(a, v, arguments); term != "" {
				return invalidArgument(a.Name, what, term)
			}
		}
	}
	if e := cmp.Or(checkDeduplication(arguments, false, what), checkForeignArguments(arguments, what, queueType)); e != nil {
		return e
	}
	if queueType != "classic" {
		if e := checkProperties(q, what, queueType); e != nil {
			return e
		}
	}
	return checkArgumentsSize(what, arguments)
}

// WithoutOnceIgnored returns a copy of the arguments without those that release 0.2.0 ignored. That release stored
// any value for them, so its exports may have invalid ones. If an import finds an object invalid, it validates this
// copy too, to learn whether only those arguments are at fault.
func WithoutOnceIgnored(arguments amqp.Table) amqp.Table {
	if checkArgumentsSize("", arguments) != nil {
		return arguments // They are too large for every release, and a smaller copy would hide that fault.
	}
	rest := maps.Clone(arguments)
	for _, a := range catalogue.All() {
		if a.Has(catalogue.OnceIgnored) {
			delete(rest, a.Name)
		}
	}
	return rest
}

func invalidArgument(name, what, term string) *amqp.Error {
	return amqp.PreconditionFailed("invalid arg '%s' for %s: %s", name, what, term).OfKind(amqp.KindInvalidArgument)
}

// checkForeignArguments refuses arguments that only other queue types support. RabbitMQ checks them in
// wire order. A Table has no order, so the error names the first of them in the alphabet.
func checkForeignArguments(arguments amqp.Table, what, queueType string) *amqp.Error {
	var foreign []string
	for _, a := range catalogue.CheckedIn(queueType) {
		if _, found := arguments[a.Name]; found && a.In(queueType) < catalogue.Taken {
			foreign = append(foreign, a.Name)
		}
	}
	if foreign == nil {
		return nil
	}
	return amqp.PreconditionFailed("invalid arg '%s' for %s of queue type rabbit_%s_queue", slices.Min(foreign), what, queueType).
		OfKind(amqp.KindWrongQueueType)
}

// checkProperties refuses properties that a quorum queue or a stream can't have.
func checkProperties(q *Queue, what, queueType string) *amqp.Error {
	switch {
	case q.Name == "", queueType == "stream" && strings.HasPrefix(q.Name, "amq.gen-"):
		return amqp.PreconditionFailed("Cannot declare a server-named queue for type rabbit_%s_queue", queueType)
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
		return amqp.PreconditionFailed("Invalid x-match field value %s; expected all, any, all-with-x, or any-with-x", fieldvalue.AppendTerm(nil, v))
	default:
		return amqp.PreconditionFailed("Invalid x-match field type %s (value %s); expected longstr", fieldvalue.Type(v), fieldvalue.AppendTerm(nil, v))
	}
}

// CheckAckQuorum returns 406 if the queue's numeric ack quorum exceeds the given number of replicas. At a
// small standby site, that number is higher than the replicas that a group has.
func CheckAckQuorum(q *Queue, replicas int) *amqp.Error {
	if n, err := strconv.Atoi(q.AckQuorum); err == nil && n > replicas {
		return amqp.PreconditionFailed("ack quorum %d of %s is above the cluster's limit of %d replicas", n, describe(QueueKind, q.Vhost, q.Name), replicas)
	}
	return nil
}

// SelectedAckQuorum returns the ack quorum that a policy or the declaration gives the queue, in the form of
// fieldvalue.AckQuorum. It returns "" for the broker's default.
func (q *Queue) SelectedAckQuorum() string {
	if selected := q.Argument("x-ack-quorum"); selected != nil {
		if quorum, isValid := fieldvalue.AckQuorum(selected); isValid {
			return quorum
		}
	}
	return q.AckQuorum
}

// CheckQuorumSetting says why this cluster can't keep the ack quorum in a policy's definition, or returns "".
func CheckQuorumSetting(s *State, definition amqp.Table) string {
	quorum, isSet := fieldvalue.AckQuorum(definition["ack-quorum"])
	n, _ := strconv.Atoi(quorum)
	switch {
	case !isSet:
	case s.formatLevel < QuorumPolicyLevel:
		return checkLevel(s, "the setting ack-quorum", QuorumPolicyLevel)
	case s.members != nil && n > s.members.HighestQuorum():
		return fmt.Sprintf("ack-quorum %d is above the cluster's limit of %d replicas", n, s.members.HighestQuorum())
	}
	return ""
}

// CheckConsumeArguments validates the arguments of basic.consume. It returns nil or RabbitMQ's 406.
func CheckConsumeArguments(q *Queue, arguments amqp.Table) *amqp.Error {
	if len(arguments) == 0 {
		return nil
	}
	what := fmt.Sprintf("queue '%s' in vhost '%s'", q.Name, q.Vhost)
	if v, found := arguments["x-priority"]; found {
		if _, ok := amqp.Integer(v); !ok {
			return invalidArgument("x-priority", what, fieldvalue.NotInteger(v))
		}
	}
	if v, found := arguments["x-consumer-timeout"]; found {
		if term := fieldvalue.CheckArgument(catalogue.Named("x-consumer-timeout"), v, arguments); term != "" {
			return invalidArgument("x-consumer-timeout", what, term)
		}
	}
	if v, found := arguments["x-cancel-on-ha-failover"]; found && !fieldvalue.IsBool(v) {
		return invalidArgument("x-cancel-on-ha-failover", what, fieldvalue.Unacceptable(v))
	}
	// An offset that is a text must be one of three words, or an age such as 7D.
	text, isText := arguments["x-stream-offset"].(string)
	if isText && q.IsStream() && !slices.Contains([]string{"first", "last", "next"}, text) {
		if _, isAge := fieldvalue.ParseAge(text); !isAge {
			return invalidArgument("x-stream-offset", what, fmt.Sprintf("{invalid_stream_offset_arg,{longstr,%s}}", fieldvalue.AppendTerm(nil, text)))
		}
	}
	// Each queue type refuses one argument: a stream has no consumer priorities, and other queues have no offsets.
	foreign := "x-stream-offset"
	if q.IsStream() {
		foreign = "x-priority" // This also keeps out a federated queue's link, which consumes with a priority.
	}
	if _, found := arguments[foreign]; found {
		return amqp.PreconditionFailed("invalid arg '%s' for %s of queue type rabbit_%s_queue", foreign, what, QueueType(q.Arguments)).
			OfKind(amqp.KindWrongQueueType)
	}
	return nil
}
