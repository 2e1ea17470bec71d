package queue

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A broker may submit ops to a group that some of their queues have left. This file divides such a submission, so
// that each op reaches the group that has its queue.

// followsQueue reports whether an op concerns its queue wherever that is. The other ops are a group's own, are steps
// of a relocation, or concern streams, which never move.
func (o *Op) followsQueue() bool {
	switch o.Kind {
	case Enqueue, EnqueueExpiring:
		return o.Former == 0
	case Settle, SettleIfStored, Requeue, Return, Annotate, Remember, EndDelays, DeleteOwn:
		return true
	}
	return false
}

// NamesQueue reports whether an op that follows its queue names a chosen queue. It allocates nothing for publishes.
func NamesQueue(ops []byte, chosen func(entry.QueueID) bool) bool {
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if !op.followsQueue() {
			continue
		}
		if !op.enqueues() && chosen(op.Queue) {
			return true
		}
		for i := 0; op.enqueues() && i < op.Queues(); i++ {
			if chosen(op.QueueAt(i)) {
				return true
			}
		}
	}
	return false
}

// Part holds those ops of a submission that go to one place.
type Part[P comparable] struct {
	Place P
	Ops   []byte
	// Ordinals holds each op's position in the whole submission.
	Ordinals []int
	// IsNumbered is set if the ops are publishes with a producer's sequence number, and the place is not the zero one.
	// Such a publish keeps all its queues, even those in other places. A group remembers the number once for all its
	// queues, so it would drop a second piece of the publish as a duplicate, and the producer's retry too.
	IsNumbered bool
}

// Split divides a submission's ops by the places of their queues, and keeps their order within each part. The zero
// place gets the ops that don't follow a queue. A publish to queues in several places is repeated in each part,
// unless it is numbered: see Part.IsNumbered.
//
// The parts are applied separately, so an op SettleIfStored can't depend on the publishes. Split leaves such ops out,
// and returns the results that say so.
func Split[P comparable](ops []byte, placeOf func(entry.QueueID) P) (parts []*Part[P], skipped []OpResult) {
	var op Op
	var here P
	partFor := func(place P, ordinal int) *Part[P] {
		isNumbered := place != here && op.Sequence > 0
		for _, p := range parts {
			if p.Place == place && p.IsNumbered == isNumbered {
				p.Ordinals = append(p.Ordinals, ordinal)
				return p
			}
		}
		parts = append(parts, &Part[P]{Place: place, Ordinals: []int{ordinal}, IsNumbered: isNumbered})
		return parts[len(parts)-1]
	}
	b := batchOfOps(ops)
	for ordinal, start := 0, 0; b.NextOp(&op); ordinal, start = ordinal+1, b.ops.Offset() {
		switch {
		case op.Kind == SettleIfStored:
			skipped = append(skipped, OpResult{Op: ordinal, Kind: op.Kind, Code: Skipped})
		case op.enqueues() && op.followsQueue():
			publish := publishOpOf(&op, ops, start, b.ops.Offset())
			places, queues := groupByPlace(publish.Queues, placeOf)
			away := slices.IndexFunc(places, func(place P) bool { return place != here })
			if away >= 0 && op.Sequence > 0 {
				queues[places[away]] = publish.Queues
				places = places[away : away+1]
			}
			for _, place := range places {
				p := partFor(place, ordinal)
				p.Ops = publish.Append(p.Ops, queues[place])
			}
		default:
			place := here
			if op.followsQueue() {
				place = placeOf(op.Queue)
			}
			p := partFor(place, ordinal)
			p.Ops = append(p.Ops, ops[start:b.ops.Offset()]...)
		}
	}
	return parts, skipped
}

// groupByPlace returns the places of the queues, in the order of their first queues, and the queues of each.
func groupByPlace[P comparable](all []entry.QueueID, placeOf func(entry.QueueID) P) (places []P, queues map[P][]entry.QueueID) {
	queues = make(map[P][]entry.QueueID)
	for _, q := range all {
		place := placeOf(q)
		if queues[place] == nil {
			places = append(places, place)
		}
		queues[place] = append(queues[place], q)
	}
	return places, queues
}
