package queue

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A worker publishes a result and acks its source in one submission. The result's queue may be deleted or full by
// the time that the entry is applied. A plain Settle would remove the source anyway, and the message would be in
// neither queue. So the worker's ack is dependent: it counts only if all publishes before it have succeeded.
//
// The dispatcher hears nothing of a dependent ack in advance. So if the op is skipped, the channel still holds its
// messages, and may ack them again or give them back.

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
