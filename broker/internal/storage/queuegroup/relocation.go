package queuegroup

import (
	"errors"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file is a group's part in relocating a queue between groups: see package relocation. The carrier is the
// consumer that takes the queue's messages to its new group. A client's consumer "follows" the queue: its connection
// detaches it here, and attaches it there.
//
// The former group learns in three ways that its consumers must follow. Each way marks the queue as "departing":
//
//  1. A connection detaches a consumer, and says that the consumer follows its queue.
//  2. The relocation has the group stop all clients' consumers, to make way for the carrier (expel).
//  3. A client's consumer attaches late, and finds the carrier there (attachOrFollow).
//
// In the last two cases, the consumer is "expelled". It gets no deliveries, but the group keeps its record until its
// connection detaches it. Meanwhile it still counts among the queue's consumers.
//
// In the new group, some requests must wait for the former group's messages: see afterArrival.
//
// relocation_state.go answers the other parts' questions about a relocation, and relocation_export.go describes a
// queue for its new group.

// relocations owns the leader's knowledge of the queues that move to or from this group.
type relocations struct {
	replica   *replica.Replica
	recorder  *counting.Recorder
	consumers *consumers
	attacher  attacher

	departing map[entry.QueueID]struct{} // queues whose consumers are following them to another group
	onArrival map[entry.QueueID][]func() // callbacks that wait for messages from a queue's former group
}

// attacher attaches and detaches consumers. The type attachments implements it.
type attacher interface {
	attachOrResume(*sessionChannels, *gateway.Message) error
	restoreUnacked(*sessionChannels, queue.ConsumerID, queue.ChannelID, entry.QueueID, []entry.Range) (refused []entry.Range)
	detach(id queue.ConsumerID, how parting, done func())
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

// attachOrFollow attaches a consumer, or accepts it as expelled if only the carrier is in its way.
//
// A client's consumer that has not followed its queue yet may attach here after the carrier, for example when its
// gateway reports it to a new leader. The carrier usually consumes exclusively, so the dispatcher refuses that
// consumer. Passing the refusal on would end the consumer, although it only has to move to the new group.
func (rel *relocations) attachOrFollow(s *sessionChannels, m *gateway.Message) error {
	spec := m.Consumer
	err := rel.attacher.attachOrResume(s, m)
	blockedByCarrier := errors.Is(err, queue.ErrExclusiveUse) && spec.Priority != gateway.RelocationPriority && rel.hasCarrier(spec.Queue)
	if !blockedByCarrier {
		return err
	}
	// Record the consumer, unless an earlier request has done so.
	if rel.consumers.byID[spec.ID] == nil {
		rel.noteDeparture(spec.Queue)
		rel.consumers.add(&consumer{
			Consumer: spec, session: s, traffic: rel.recorder.TrafficOf(spec.Queue), detached: true, expelled: true,
		})
		// The consumer's channel keeps the unacked messages. The id 0 stands for no consumer.
		rel.attacher.restoreUnacked(s, 0, spec.Channel, spec.Queue, m.Ranges)
	}
	return nil
}

func (rel *relocations) hasCarrier(q entry.QueueID) bool {
	for _, c := range rel.consumers.byID {
		if c.Queue == q && c.isCarrier() {
			return true
		}
	}
	return false
}

// expel stops deliveries to all of a queue's consumers except the carrier. Each of these consumers
// is detached later by its connection.
func (rel *relocations) expel(q entry.QueueID) {
	// A late request from an earlier relocation must not stop the consumers of a queue that has come back since.
	// Epoch numbers the queue's latest relocation, and a queue is sealed before it leaves (see queue/handover.go):
	//
	//	sealed                 the queue is leaving, so expel
	//	not sealed, epoch 0    a relocation below format level 5 has no seal and no epoch, so expel
	//	not sealed, an epoch   the queue is not leaving, so the request is a late one
	if info, _ := rel.replica.State.Queue(q); info.Epoch != 0 && !info.Sealed {
		return
	}
	rel.noteDeparture(q)
	for _, id := range slices.Sorted(maps.Keys(rel.consumers.byID)) {
		if c := rel.consumers.byID[id]; c.Queue == q && !c.isCarrier() && !c.detached {
			c.expelled = true
			rel.attacher.detach(id, notByClient, func() {})
		}
	}
}

// expelled returns the number of consumers of a queue that expel has stopped and that their
// connections have not detached yet.
func (rel *relocations) expelled(q entry.QueueID) (n int) {
	if _, departing := rel.departing[q]; departing {
		for _, c := range rel.consumers.byID {
			if c.Queue == q && c.expelled {
				n++
			}
		}
	}
	return n
}

// afterArrival runs f once further messages of a queue have arrived, its relocation has ended, or it is deleted. f
// must check again, and may wait again. Two requests use it: a basic.get that finds nothing while the former group may
// still have messages, and a new exclusive consumer, whose predecessor may be about to attach here.
func (rel *relocations) afterArrival(q entry.QueueID, f func()) {
	rel.onArrival[q] = append(rel.onArrival[q], f)
}

// arrived runs after each entry. It runs the callbacks of afterArrival whose wait the entry has ended. It also forgets
// the departures that are over.
func (rel *relocations) arrived(fx *queue.Effects) {
	for _, q := range slices.Concat(fx.Created, fx.Deleted) {
		delete(rel.departing, q) // The queue has come back, or is gone from this group.
	}
	if len(rel.onArrival) == 0 {
		return
	}
	wake := func(q entry.QueueID) {
		waiting := rel.onArrival[q]
		delete(rel.onArrival, q)
		for _, f := range waiting {
			rel.replica.Loop.After(f)
		}
	}
	// fx.Relocated lists the messages that have just come. fx.Arrived lists the queues that now have all of theirs.
	for _, m := range fx.Relocated {
		wake(m.Queue)
	}
	for _, q := range fx.Arrived {
		wake(q)
	}
	for _, q := range fx.Deleted {
		wake(q)
	}
}
