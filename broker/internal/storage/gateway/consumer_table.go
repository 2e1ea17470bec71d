package gateway

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// consumer is a consumer of one of this broker's connections.
type consumer struct {
	queue.Consumer
	to *Receiver
	// uncredited counts the deliveries for which Client.Credit has not been called yet.
	uncredited int
	// unwritten holds a no-ack consumer's messages that are not written to the socket yet.
	unwritten idset.Set
	// detached is set if the consumer was detached while the set "unwritten" still had messages.
	detached bool
	// resuming is set when a resuming session sends the consumer's Attach again, and until the leader answers.
	resuming bool
	turn     *turn // nil unless it competes to be a stream's single active consumer: see turn.go
}

func (f *consumer) channelID() queue.ChannelID { return f.Channel }

// tellCancelled tells the consumer's connection that the leader has cancelled the consumer.
func (f *consumer) tellCancelled() {
	// If the cancel answers the Attach of a resuming session, the consumer has ended while it was attached to no
	// leader. Its queue may then have been lost rather than deleted.
	unseen := f.resuming
	f.to.Cancelled(f.ID, unseen)
}

// dropUnwritten forgets the unwritten messages within the given ranges, and returns their number.
func (f *consumer) dropUnwritten(ranges []entry.Range) (dropped int) {
	for _, r := range ranges {
		for id := r.First; id <= r.Last; id++ {
			if f.unwritten.Has(id) {
				f.unwritten.Remove(entry.Range{First: id, Last: id})
				dropped++
			}
		}
	}
	return dropped
}

// consumerTable owns this broker's consumers in one group. Client.mu guards it.
type consumerTable struct {
	table[queue.ConsumerID, *consumer]
	// moved has the queues of the consumers that another Client has got from this one: see Moves.
	moved map[queue.ConsumerID]entry.QueueID
}

// queueOf returns a consumer's queue, or 0 if the consumer is unknown.
func (t *consumerTable) queueOf(id queue.ConsumerID) entry.QueueID {
	if f := t.all[id]; f != nil {
		return f.Queue
	}
	return t.moved[id]
}

// noteMoved lets the requests that name only a consumer find its queue, until the consumer's channel ends.
func (t *consumerTable) noteMoved(ch *channel, id queue.ConsumerID, q entry.QueueID) {
	base.Put(&t.moved, id, q)
	ch.movedConsumers = append(ch.movedConsumers, id)
}

// forget removes a detached consumer, or marks it for removal once its deliveries are written.
func (t *consumerTable) forget(id queue.ConsumerID) {
	if f := t.all[id]; f != nil && !f.unwritten.Empty() {
		f.detached = true
	} else {
		t.remove(id)
	}
}

// activationBy returns the Receiver that must learn that a reply changes whether a consumer is active, or nil.
func (t *consumerTable) activationBy(a groupmsg.Attached) *Receiver {
	f := t.all[a.Consumer]
	if f == nil || f.to.Activated == nil || queue.IsActive(f.Precedence) == queue.IsActive(a.Precedence) {
		return nil
	}
	return f.to
}

// noteAttached records a consumer's rank among single active consumers, which the next leader needs.
func (t *consumerTable) noteAttached(a groupmsg.Attached) {
	if f := t.all[a.Consumer]; f != nil {
		f.Precedence = a.Precedence
		f.resuming = false
	}
}
