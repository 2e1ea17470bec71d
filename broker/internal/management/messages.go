package management

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/messages"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// readable returns the queue if the user may read its messages.
func (s *Source) readable(user, vhost, name string) (q *topology.Queue, err error) {
	if err := s.notServing(); err != nil {
		return nil, err
	}
	var refusal *amqp.Error
	s.topology(func(state *topology.State) {
		if q = state.Queue(vhost, name); user != "" {
			refusal = state.CheckAccess(user, vhost, topology.Read, topology.QueueKind, name)
		}
	})
	switch {
	case refusal != nil:
		return nil, fmt.Errorf("%w: %s", admin.ErrForbidden, refusal.Text)
	case q == nil:
		return nil, admin.ErrNotFound
	}
	return q, nil
}

// Browse implements admin.Messages.
func (s *Source) Browse(ctx context.Context, b admin.Browsing) (found admin.Browsed, err error) {
	q, err := s.readable(b.User, b.Vhost, b.Queue)
	if err != nil {
		return found, err
	}
	selection := messages.Selection{After: entry.MessageID(b.After), Match: b.Match}
	list, part, err := s.Components.Messages.Browse(ctx, q, selection, b.Most, b.Payload)
	if err != nil {
		return found, messagesError(err)
	}
	found.Looked, found.Next = part.Looked, uint64(part.Next)
	for i := range list {
		m := &list[i]
		one := admin.BrowsedMessage{
			ID: uint64(m.ID), Unacked: m.Unacked, Redelivered: m.Redelivered, Deliveries: m.Deliveries,
			Exchange: string(m.Exchange), RoutingKey: string(m.RoutingKey), Size: m.Size, Body: m.Body,
		}
		if m.CameAt > 0 {
			one.Came = time.Unix(0, m.CameAt)
		}
		if err := one.Properties.Parse(m.Content.Properties); err != nil {
			return found, fmt.Errorf("message %d: %w", m.ID, err)
		}
		found.Messages = append(found.Messages, one)
	}
	return found, nil
}

// MoveMessages implements admin.Messages. Like an AMQP client, the user needs permission to read
// from the queue and to write to the default exchange. Package messages checks the exchange and the
// key of each retried message.
func (s *Source) MoveMessages(ctx context.Context, m admin.MessageMove) (moved admin.MovedMessages, err error) {
	_, err = s.readable(m.User, m.Vhost, m.Queue)
	if err == nil {
		err = s.knowsNew()
	}
	if err != nil {
		return moved, err
	}
	var refusal *amqp.Error
	s.topology(func(state *topology.State) {
		if m.User != "" {
			refusal = state.CheckAccess(m.User, m.Vhost, topology.Write, topology.ExchangeKind, "")
		}
	})
	switch {
	case refusal != nil:
		return moved, fmt.Errorf("%w: %s", admin.ErrForbidden, refusal.Text)
	case m.To == m.Queue:
		return moved, fmt.Errorf("%w: the messages are in queue '%s' already", admin.ErrInvalid, m.To)
	}
	move := messages.Move{
		User: m.User, Vhost: m.Vhost, From: m.Queue, To: m.To,
		Selection: messages.Selection{After: entry.MessageID(m.After), Match: m.Match}, Until: entry.MessageID(m.Until),
	}
	for _, id := range slices.Sorted(slices.Values(m.IDs)) {
		move.IDs = append(move.IDs, entry.MessageID(id))
	}
	done, err := s.Components.Messages.Move(ctx, move)
	return admin.MovedMessages{
		Moved: done.Moved, Homeless: done.Homeless, Refused: done.Refused, Looked: done.Looked, Next: uint64(done.Next), Until: uint64(done.Until),
	}, messagesError(err)
}

// messagesError maps errors of package messages to errors of package admin.
func messagesError(err error) error {
	for _, known := range []struct{ from, to error }{
		{messages.ErrNotFound, admin.ErrNotFound}, {messages.ErrRefused, admin.ErrRefused}, {messages.ErrForbidden, admin.ErrForbidden},
	} {
		if errors.Is(err, known.from) {
			return fmt.Errorf("%w: %s", known.to, err.Error()[len(known.from.Error())+len(": "):])
		}
	}
	if errors.Is(err, messages.ErrNotHere) || errors.Is(err, raftgroup.ErrNotLeader) {
		return errors.New("another broker has begun to lead the queue: try again")
	}
	return err
}
