package operations

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// Backlog owns the requests for the messages that wait in a queue. It browses, moves and deletes them, and ends
// their delays, with the permissions of the requesting user.
type Backlog struct {
	broker brokerState
	access *queueAccess

	// Source.Open sets these fields.
	store    *backlog.Store
	metadata *metadata.Store
}

// Browse implements httpserver.Messages.
func (b *Backlog) Browse(ctx context.Context, user *login.Identity, queue apitypes.QueueName, selected backlog.Selection, count, payload int) ([]backlog.Message, backlog.Part, error) {
	find := b.access.readable
	if selected.Delayed {
		find = b.access.readableDelays
	}
	q, err := find(ctx, user, queue.Vhost, queue.Name)
	if err != nil {
		return nil, backlog.Part{}, err
	}
	list, part, err := b.store.Browse(ctx, q, selected, count, payload)
	return list, part, b.access.messagesError(err)
}

// EndDelays implements httpserver.Messages.
func (b *Backlog) EndDelays(ctx context.Context, user *login.Identity, queue apitypes.QueueName, cancel bool, r *apitypes.DelayedRequest) (
	done apitypes.DelaysEnded, err error,
) {
	q, err := b.access.readableDelays(ctx, user, queue.Vhost, queue.Name)
	if err == nil {
		done, err = b.store.EndDelays(ctx, q, cancel, r)
	}
	return done, b.access.messagesError(err)
}

// DeleteMessages implements httpserver.Messages. Like a purge, it needs the permission to read.
func (b *Backlog) DeleteMessages(ctx context.Context, user *login.Identity, queue apitypes.QueueName, tag string, ids []entry.MessageID) (
	deleted uint64, err error,
) {
	q, err := b.access.readable(ctx, user, queue.Vhost, queue.Name)
	if err == nil {
		deleted, err = b.store.Delete(ctx, q, tag, ids)
	}
	return deleted, b.access.messagesError(err)
}

// MoveMessages implements httpserver.Messages.
func (b *Backlog) MoveMessages(ctx context.Context, m backlog.Move) (moved backlog.Moved, err error) {
	if err := b.checkMove(ctx, m); err != nil {
		return moved, err
	}
	moved, err = b.store.Move(ctx, m)
	return moved, b.access.messagesError(err)
}

// checkMove returns why a move is not allowed, or nil. Like an AMQP client, the user needs permission
// to read from the queue and to write to the default exchange. The package "backlog" checks the
// exchange and the routing key of each retried message.
func (b *Backlog) checkMove(ctx context.Context, m backlog.Move) error {
	if _, err := b.access.readable(ctx, m.By, m.Vhost, m.From); err != nil {
		return err
	}
	if err := checkRight(ctx, m.By, login.Question{Vhost: m.Vhost, Action: users.Write, Kind: topology.ExchangeKind}); err != nil {
		return err
	}
	if m.To == m.From {
		return apitypes.Invalid("the messages are in queue '%s' already", m.To)
	}
	return nil
}
