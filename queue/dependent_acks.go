package queue

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A client may consume a message, and then publish a new message and ack the consumed one in a single submission.
// The new message's queue may be deleted or full by the time that the entry is applied. A plain Settle would remove
// the consumed message anyway, and both messages would be lost. So the client's ack is dependent: it counts only if
// all publishes before it in the submission have succeeded.
//
// Unlike a plain ack, a dependent ack is not reported to the dispatcher before its op is applied. So if the op is
// skipped, the channel still holds its messages, and may ack them again or give them back.

// AppendSettleIfStored appends a Settle that depends on the earlier ops of its submission. If one of them has
// failed, the messages stay, and the result is Skipped. Brokers understand the op from format level 7 on.
//
// A repeated submission gets the same result. If the machine has forgotten that result, it reports Skipped.
func AppendSettleIfStored(dst []byte, q entry.QueueID, ranges []entry.Range) []byte {
	return appendRanges(appendOp(dst, SettleIfStored, q), ranges)
}

// HasSkippedAcks reports whether the results of a submission say that its dependent acks may not have counted.
func HasSkippedAcks(results []OpResult) bool {
	return slices.ContainsFunc(results, func(r OpResult) bool { return r.Code == Skipped })
}

// hasFailure reports whether one of the ops has failed.
func hasFailure(results []OpResult) bool {
	return slices.ContainsFunc(results, func(r OpResult) bool { return r.Code != OK })
}
