package messaging

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// declaringChannel implements declare.Channel. It passes each call to the part of the connection that the call concerns.
type declaringChannel struct{ ch *Channel }

func (d declaringChannel) Run(ctx context.Context, f func(context.Context) error) { d.ch.run(ctx, f) }

func (d declaringChannel) Flush() { d.ch.conn.submitter.flush() }

func (d declaringChannel) MayConsumeFrom(q entry.QueueID) bool {
	return d.ch.conn.consumers.mayConsumeFrom(d.ch, q)
}

func (d declaringChannel) HoldCancels(q entry.QueueID) { d.ch.conn.consumers.holdCancels(d.ch, q) }

func (d declaringChannel) ReleaseCancels() { d.ch.conn.consumers.releaseCancels(d.ch) }

func (d declaringChannel) AwaitWritten() { d.ch.conn.awaitWritten() }

func (d declaringChannel) EnteredHistory() <-chan struct{} {
	d.ch.conn.submitter.flush()
	return d.ch.conn.submitter.entered
}

func (d declaringChannel) WillDeclareExclusive() { d.ch.conn.exclusive.willDeclare() }

func (d declaringChannel) BoundSubscription(q *topology.Queue) { d.ch.conn.boundSubscription(q) }

func (d declaringChannel) NoteRedeclaration(g entry.GroupID) {
	d.ch.conn.submitter.noteRedeclaration(g)
}
