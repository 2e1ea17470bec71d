package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// readable returns the queue if the user may read the queue's messages.
func (s *Source) readable(user, vhost, name string) (q *topology.Queue, err error) {
	if err := s.notServing(); err != nil {
		return nil, err
	}
	var refusal *amqp.Error
	s.View(func(state *topology.State) {
		if q = state.Queue(vhost, name); user != "" {
			refusal = state.CheckAccess(user, vhost, topology.Read, topology.QueueKind, name)
		}
	})
	switch {
	case refusal != nil:
		return nil, fmt.Errorf("%w: %s", apitypes.ErrForbidden, refusal.Text)
	case q == nil:
		return nil, apitypes.ErrNotFound
	}
	return q, nil
}

// Browse implements httpserver.Messages.
func (s *Source) Browse(ctx context.Context, user string, queue apitypes.QueueName, selected backlog.Selection, count, payload int) ([]backlog.Message, backlog.Part, error) {
	q, err := s.readable(user, queue.Vhost, queue.Name)
	if err != nil {
		return nil, backlog.Part{}, err
	}
	list, part, err := s.Messages.Browse(ctx, q, selected, count, payload)
	return list, part, messagesError(err)
}

// EndDelays implements httpserver.Messages.
func (s *Source) EndDelays(ctx context.Context, user string, queue apitypes.QueueName, cancel bool, r *apitypes.DelayedRequest) (
	done apitypes.DelaysEnded, err error,
) {
	q, err := s.readable(user, queue.Vhost, queue.Name)
	if err == nil {
		done, err = s.Messages.EndDelays(ctx, q, cancel, r)
	}
	return done, messagesError(err)
}

// MoveMessages implements httpserver.Messages.
func (s *Source) MoveMessages(ctx context.Context, m backlog.Move) (moved backlog.Moved, err error) {
	if err := s.checkMove(m); err != nil {
		return moved, err
	}
	moved, err = s.Messages.Move(ctx, m)
	return moved, messagesError(err)
}

// checkMove returns why a move is not allowed, or nil. Like an AMQP client, the user needs permission
// to read from the queue and to write to the default exchange. The package "backlog" checks the
// exchange and the routing key of each retried message.
func (s *Source) checkMove(m backlog.Move) error {
	if _, err := s.readable(m.User, m.Vhost, m.From); err != nil {
		return err
	}
	var refusal *amqp.Error
	s.View(func(state *topology.State) {
		if m.User != "" {
			refusal = state.CheckAccess(m.User, m.Vhost, topology.Write, topology.ExchangeKind, "")
		}
	})
	switch {
	case refusal != nil:
		return fmt.Errorf("%w: %s", apitypes.ErrForbidden, refusal.Text)
	case m.To == m.From:
		return fmt.Errorf("%w: the messages are in queue '%s' already", apitypes.ErrInvalid, m.To)
	}
	return nil
}

// messagesError replaces an error that is caused by a change of leader or group with a clearer error.
func messagesError(err error) error {
	if errors.Is(err, backlog.ErrNotHere) || errors.Is(err, raftgroup.ErrNotLeader) {
		return errors.New("another broker has become the queue's leader: try again")
	}
	if errors.Is(err, queuegroup.ErrInTransit) {
		return fmt.Errorf("%w: %w", apitypes.ErrRefused, err)
	}
	return err
}
