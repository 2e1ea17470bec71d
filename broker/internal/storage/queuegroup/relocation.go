package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file is a group's part in a relocation that began below format level 7: see package relocation. Later moves use
// moves.go instead.
//
// The carrier is the
// consumer that takes the queue's messages to its new group. A client's consumer "follows" the queue: its connection
// detaches it here, and attaches it there.
//
// The former group marks the queue as "departing" when the first consumer follows it, or when the group expels its
// consumers (expel.go).
//
// In the new group, some requests must wait for the former group's messages: see afterArrival.
//
// relocation_state.go answers the other parts' questions about a relocation, and relocation_export.go describes a
// queue for its new group.

// relocations owns the leader's knowledge of the queues that move to or from this group.
type relocations struct {
	replica   *replica.Replica
	consumers *consumers

	departing map[entry.QueueID]struct{} // queues whose consumers are following them to another group
	onArrival map[entry.QueueID][]func() // callbacks that wait for messages from a queue's former group
}

// follow runs when this broker stops leading. It has nothing to do with consumers that follow a queue.
func (rel *relocations) follow() {
	clear(rel.onArrival)
	clear(rel.departing)
}

// isCarrier recognizes the carrier by its priority, which is below the priorities of all clients' consumers.
func (c *consumer) isCarrier() bool { return c.Priority == gateway.RelocationPriority }

// noteDeparture records that a queue's consumers have begun to follow it to another group.
func (rel *relocations) noteDeparture(q entry.QueueID) { rel.departing[q] = struct{}{} }

// isLeaving reports whether a consumer must follow its queue to another group. Such a consumer must not start as the
// single active consumer here, because another one may be active in the new group already.
func (rel *relocations) isLeaving(c *consumer) bool {
	_, departing := rel.departing[c.Queue]
	return !c.isCarrier() && (departing || rel.isElsewhere(c.Queue))
}

func (rel *relocations) hasCarrier(q entry.QueueID) bool {
	for _, c := range rel.consumers.byID {
		if c.Queue == q && c.isCarrier() {
			return true
		}
	}
	return false
}

// countExpelled returns the number of a queue's expelled consumers that their connections have not detached yet.
func (rel *relocations) countExpelled(q entry.QueueID) (n int) {
	if _, departing := rel.departing[q]; !departing {
		return 0
	}
	for _, c := range rel.consumers.byID {
		if c.Queue == q && c.expelled {
			n++
		}
	}
	return n
}

// afterArrival runs f once further messages of a queue have arrived, its relocation has ended, or it is deleted. Two
// requests use it: a basic.get that finds nothing while the former group may still have messages, and a new exclusive
// consumer, whose predecessor may be about to attach here.
func (rel *relocations) afterArrival(q entry.QueueID, f func()) {
	rel.onArrival[q] = append(rel.onArrival[q], f)
}

// applied forgets the departures that an entry has ended, and wakes the callbacks of afterArrival.
func (rel *relocations) applied(fx *queue.Effects) {
	for _, q := range slices.Concat(fx.Created, fx.Deleted) {
		delete(rel.departing, q) // The queue has come back, or is gone from this group.
	}
	if len(rel.onArrival) == 0 {
		return
	}
	// fx.Relocated lists the messages that have just come. fx.Arrived lists the queues that now have all of theirs.
	for _, m := range fx.Relocated {
		rel.wake(m.Queue)
	}
	for _, q := range fx.Arrived {
		rel.wake(q)
	}
	for _, q := range fx.Deleted {
		rel.wake(q)
	}
}

// wake ends the wait of a queue's callbacks of afterArrival.
func (rel *relocations) wake(q entry.QueueID) {
	waiting := rel.onArrival[q]
	delete(rel.onArrival, q)
	for _, f := range waiting {
		rel.replica.Loop.After(f)
	}
}
