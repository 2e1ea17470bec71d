package catalogue

import (
	"cmp"
	"slices"
	"strings"
	"sync"
)

// If a client gets several arguments wrong, the error names the first one. So the order of the checks is visible,
// and it must be RabbitMQ's. Each constant below lists arguments in one order. An argument that a list omits comes
// last, so a new row of the table needs no entry here.
const (
	// checkOrder is for validating a new queue.
	checkOrder = `
		x-queue-type x-expires x-message-ttl x-dead-letter-exchange x-dead-letter-routing-key x-dead-letter-strategy
		x-max-length x-max-length-bytes x-max-in-memory-length x-max-in-memory-bytes x-max-priority x-overflow
		x-queue-mode x-queue-version x-single-active-consumer x-quorum-initial-group-size x-max-age
		x-stream-max-segment-size-bytes x-initial-cluster-size x-queue-leader-locator
		x-queue-master-locator x-delivery-limit x-delayed-retry-type x-delayed-retry-min x-delayed-retry-max
		x-delayed-retry-multiplier x-consumer-timeout x-ack-quorum x-copies x-group-header`
	// The next three are for comparing a redeclaration with the existing queue.
	classicOrder = `
		x-expires x-message-ttl x-dead-letter-exchange x-dead-letter-routing-key x-max-length x-max-length-bytes
		x-max-priority x-overflow x-queue-mode x-queue-version x-single-active-consumer x-queue-type
		x-queue-master-locator`
	quorumOrder = `
		x-dead-letter-exchange x-dead-letter-routing-key x-dead-letter-strategy x-expires x-max-length
		x-max-length-bytes x-max-in-memory-length x-max-in-memory-bytes x-overflow x-single-active-consumer
		x-queue-type x-quorum-initial-group-size x-delivery-limit x-message-ttl x-queue-leader-locator`
	streamOrder = `
		x-max-length-bytes x-queue-type x-max-age x-stream-max-segment-size-bytes x-initial-cluster-size
		x-queue-leader-locator`
	// warningOrder is for the warnings about a redeclaration.
	warningOrder = `
		x-group-header x-message-deduplication x-cache-size x-cache-ttl x-deduplication-header x-delayed-retry-type
		x-delayed-retry-min x-delayed-retry-max x-delayed-retry-multiplier x-consumer-timeout`
	// flagOrder is the order in the help, and in the output of "mirrormq policy list".
	flagOrder = `
		x-queue-type x-message-ttl x-dead-letter-exchange x-dead-letter-routing-key x-max-length x-max-length-bytes
		x-max-age x-stream-max-segment-size-bytes
		x-overflow x-expires x-max-priority x-delivery-limit x-consumer-timeout x-single-active-consumer x-group-header
		x-ack-quorum x-delayed-retry-type x-delayed-retry-min x-delayed-retry-max x-delayed-retry-multiplier
		alternate-exchange hash-header hash-property x-recent-history-length x-delayed-type x-message-deduplication
		x-cache-size x-cache-ttl x-deduplication-header federation-upstream`
)

// These functions return parts of the table, each in its own order. The caller must not change the rows.
var (
	// WarnedOf returns the arguments for which a redeclaration with another value gets a warning, and no error.
	WarnedOf = ordered(warningOrder, func(a *Argument) bool { return a.Has(Warned) })
	// WithFlags returns the settings that have a command-line flag.
	WithFlags = ordered(flagOrder, func(a *Argument) bool { return a.Flag != "" })

	comparedInClassic = ordered(classicOrder, func(a *Argument) bool { return a.Classic == Compared })
	comparedInQuorum  = ordered(quorumOrder, func(a *Argument) bool { return a.Quorum == Compared })
	comparedInStream  = ordered(streamOrder, func(a *Argument) bool { return a.Stream == Compared })

	// These select the arguments of queues: a row without a Name is only a policy key, and Of begins with Queue if
	// any queue type takes the row. The trait Unchecked exempts a row for classic and quorum queues, but not for
	// streams.
	checkedInQueue  = ordered(checkOrder, func(a *Argument) bool { return a.Name != "" && a.Of[0] == Queue && !a.Has(Unchecked) })
	checkedInStream = ordered(checkOrder, func(a *Argument) bool { return a.Name != "" && a.Of[0] == Queue })
)

// CheckedIn returns the arguments that a new queue of this type is checked for.
func CheckedIn(queueType string) []*Argument {
	if queueType == "stream" {
		return checkedInStream()
	}
	return checkedInQueue()
}

// ComparedIn returns the arguments that the redeclaration of a queue of this type must repeat.
func ComparedIn(queueType string) []*Argument {
	switch queueType {
	case "quorum":
		return comparedInQuorum()
	case "stream":
		return comparedInStream()
	}
	return comparedInClassic()
}

// ordered returns a function that lists the wanted rows in the given order. The list is built at the first call.
func ordered(order string, wanted func(*Argument) bool) func() []*Argument {
	return sync.OnceValue(func() (rows []*Argument) {
		for name := range strings.FieldsSeq(order) {
			rows = append(rows, cmp.Or(Named(name), OfPolicyKey(name)))
		}
		for _, a := range All() {
			if !slices.Contains(rows, a) {
				rows = append(rows, a)
			}
		}
		return slices.DeleteFunc(rows, func(a *Argument) bool { return !wanted(a) })
	})
}
