package queue

import (
	"cmp"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// deleter applies the ops that remove messages or whole queues. It removes all that the other parts keep for them.
type deleter struct {
	current   *currentEntry
	queues    *queueSet
	entries   *liveEntries
	receipts  *receipts
	annotator *annotator
	delays    *delayer
	streams   *streamWriter
}

// settle removes messages for an op Settle, or for one of its variants.
func (d *deleter) settle(q *queueState, ranges []entry.Range, fx *Effects) {
	fx.forgetOwnDeadLetters()
	fx.Losses.settling(q, ranges)
	lengthBefore := q.length()
	messagesBefore, bytesBefore := q.messages.live, q.bodyBytes // These omit delayed messages, which are never unacked.
	for _, r := range ranges {
		d.remove(q, uint64(r.First), uint64(r.Last), fx)
	}
	// A message is unacked until its Settle op is applied, so the removed messages leave the unacked totals.
	q.subtractUnacked(uint64(messagesBefore-q.messages.live), bytesBefore-q.bodyBytes)
	fx.Settled = append(fx.Settled, Change{q.id, fx.keep(ranges)})
	fx.settledCounts = append(fx.settledCounts, lengthBefore-q.length())
	d.current.touch(q, fx)
}

// remove removes the messages first…last from a queue, with the state that each feature keeps for them.
func (d *deleter) remove(q *queueState, first, last uint64, fx *Effects) {
	d.entries.removeMessages(q, first, last, fx)
	if q.expirations != nil && q.expirations.live > 0 {
		q.expirations.deleteRange(first, last, func(uint64, int64) {})
	}
	if q.deaths != nil {
		q.removeDeaths(first, last)
	}
	if q.delayed != nil {
		d.delays.remove(q, first, last, fx)
	}
	if q.retries != nil {
		q.removeRetries(first, last, fx)
	}
	if q.annotations != nil {
		d.annotator.remove(q, first, last)
	}
	if q.keys != nil {
		q.keys.release(first, last)
	}
	if q.orderKeys != nil {
		q.orderKeys.deleteRange(first, last, func(uint64, uint64) {})
	}
	if q.ages != nil && q.messages.live == 0 {
		q.ages = nil
	}
	q.removeBodySizes(first, last)
	if q.raised != (raisedLimits{}) {
		q.raised.lower(q)
	}
}

// purge applies a Purge: it removes the messages up to op.UpTo, except those in op.Ranges.
func (d *deleter) purge(ordinal int, q *queueState, op *Op, fx *Effects) {
	before := q.length()
	except := fx.keep(op.Ranges)
	var purged []entry.Range
	eachGap(except, op.UpTo, func(r entry.Range) {
		fx.Losses.purging(q, r, Loss{})
		purged = append(purged, r)
	})
	// A long queue loses most of the messages in bulk, and the loop removes the rest: see bulk_removal.go.
	d.entries.removeInBulk(q, purged)
	for _, r := range purged {
		d.remove(q, uint64(r.First), uint64(r.Last), fx)
	}
	fx.Purged = append(fx.Purged, Purged{q.id, op.UpTo, except})
	fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: Purge, N: before - q.length()})
	fx.noteRemoved(q.id, figures.Purged, before-q.length())
	d.current.touch(q, fx)
}

// delete removes a queue, unless the op's condition fails.
func (d *deleter) delete(ordinal int, q *queueState, op *Op, fx *Effects) {
	if q.stream != nil {
		d.streams.seal(q, fx) // Finish the open chunk, so that q.length includes this entry's earlier messages.
	}
	result := OpResult{Op: ordinal, Kind: op.Kind, N: q.length()}
	if deletionFails(q, op) {
		result.Code = NotEmpty
		fx.ops = append(fx.ops, result)
		return
	}
	fx.noteRemoved(q.id, figures.Purged, result.N)
	fx.Losses.purging(q, entry.Range{Last: math.MaxUint64}, Loss{WithQueue: true})
	d.removeQueue(q, fx)
	fx.ops = append(fx.ops, result)
}

// deletionFails reports whether the condition of an op Delete, DeleteEmpty or DeleteOwn fails.
func deletionFails(q *queueState, op *Op) bool {
	switch op.Kind {
	case DeleteEmpty:
		return q.hasOtherThan(op.Ranges)
	case DeleteOwn:
		return q.everEnqueued() > op.Number
	default:
		return op.IfEmpty && q.length() > 0
	}
}

// removeQueue removes a queue with its messages.
func (d *deleter) removeQueue(q *queueState, fx *Effects) {
	d.entries.removeInBulk(q, []entry.Range{{Last: math.MaxUint64}})
	d.remove(q, 0, math.MaxUint64, fx)
	q.messages.clear()
	q.expirations, q.bodySizes = nil, nil
	// Subtract the queue's records of dead letters and tracked publishes from the group's total.
	d.receipts.count(q, -1)
	d.queues.remove(q.id)
	fx.Deleted = append(fx.Deleted, q.id)
	if q.stream != nil {
		// A change with only a queue deletes the stream's files.
		fx.Streams = append(fx.Streams, chunks.Change{Queue: q.id})
	}
}

// hasOtherThan reports whether the queue has a message outside the given ranges. It sorts the ranges
// in place.
func (q *queueState) hasOtherThan(ranges []entry.Range) (has bool) {
	eachGap(ranges, math.MaxUint64, func(r entry.Range) {
		if id, _, ok := q.messages.next(uint64(r.First)); ok && id <= uint64(r.Last) {
			has = true
		}
	})
	return has || q.delayedTotals().messages+q.retained() > 0
}

// eachGap calls fn for each range of ids in 0…upto that the given ranges do not cover. It sorts the
// given ranges in place.
//
// For example, the ranges 3…4 and 8…20 with an upto of 10 leave the gaps 0…2 and 5…7.
func eachGap(ranges []entry.Range, upto entry.MessageID, fn func(entry.Range)) {
	byFirst := func(a, b entry.Range) int { return cmp.Compare(a.First, b.First) }
	if !slices.IsSortedFunc(ranges, byFirst) {
		slices.SortFunc(ranges, byFirst)
	}
	var next entry.MessageID
	for _, r := range ranges {
		if r.First > upto {
			break
		}
		if r.First > next {
			fn(entry.Range{First: next, Last: r.First - 1})
		}
		if r.Last >= upto {
			return
		}
		next = max(next, r.Last+1)
	}
	fn(entry.Range{First: next, Last: upto})
}
