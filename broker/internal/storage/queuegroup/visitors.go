package queuegroup

import (
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A visitor is a consumer that only copies messages, such as the command line's: see entry.VisitorKey. An auto-delete
// queue belongs to its ordinary consumers, so a visitor must not cost it a message. A visitor doesn't count as the
// queue's first consumer, and its leaving ends the queue only if that is empty.
//
// A visitor may outlast the last ordinary consumer. A stored queue then waits for a new consumer, and a queue in
// memory ends when the visitor leaves.

// noteOutlasted records that an ordinary consumer has left a queue that still has other consumers.
func (a *autoDelete) noteOutlasted(c *consumer) {
	if a.replica.InMemory && !c.IsVisitor && a.replica.Dispatcher.Consumers(c.Queue) > 0 {
		base.Put(&a.outlasted, c.Queue, true)
	}
}

// lastVisitorGone is like lastConsumerGone, for a visitor.
func (a *autoDelete) lastVisitorGone(c *consumer, how parting, done func()) {
	dispatcher := a.replica.Dispatcher // Each term has its own.
	// The queue counts the visitor's last messages until their acks are applied.
	a.replica.Loop.After(func() {
		switch {
		case a.replica.Dispatcher != dispatcher || !a.hasNoConsumer(c.Queue):
			done()
		case a.outlasted[c.Queue] || (!c.IsOnlooker && a.isEmpty(c.Queue)):
			a.lastConsumerGone(c, how, done)
		default:
			a.watchQueue(c.Queue)
			done()
		}
	})
}

func (a *autoDelete) isEmpty(q entry.QueueID) bool {
	info, _ := a.replica.State.Queue(q)
	return info.Messages+info.Delayed == 0
}
