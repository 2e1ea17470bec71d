package operations

import (
	"cmp"
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// checkRight is login.Identity.Check. The local operator, nil, has all rights.
func checkRight(ctx context.Context, user *login.Identity, q login.Question) error {
	if user == nil {
		return nil
	}
	return user.Check(ctx, q)
}

func reading(vhost, queue string) login.Question {
	return login.Question{Vhost: vhost, Action: users.Read, Kind: topology.QueueKind, Name: queue}
}

// readable returns the queue if the user may read the queue's messages.
func (s *Source) readable(ctx context.Context, user *login.Identity, vhost, name string) (q *topology.Queue, err error) {
	if err := s.Serving(); err != nil {
		return nil, err
	}
	if err := checkRight(ctx, user, reading(vhost, name)); err != nil {
		return nil, err
	}
	s.View(func(state *topology.State) { q = state.Queue(vhost, name) })
	if q == nil {
		return nil, apitypes.ErrNotFound
	}
	return q, nil
}

// Browse implements httpserver.Messages.
func (s *Source) Browse(ctx context.Context, user *login.Identity, queue apitypes.QueueName, selected backlog.Selection, count, payload int) ([]backlog.Message, backlog.Part, error) {
	q, err := s.readable(ctx, user, queue.Vhost, queue.Name)
	if err != nil {
		return nil, backlog.Part{}, err
	}
	list, part, err := s.Messages.Browse(ctx, q, selected, count, payload)
	return list, part, s.messagesError(err)
}

// EndDelays implements httpserver.Messages.
func (s *Source) EndDelays(ctx context.Context, user *login.Identity, queue apitypes.QueueName, cancel bool, r *apitypes.DelayedRequest) (
	done apitypes.DelaysEnded, err error,
) {
	q, err := s.readable(ctx, user, queue.Vhost, queue.Name)
	if err == nil {
		done, err = s.Messages.EndDelays(ctx, q, cancel, r)
	}
	return done, s.messagesError(err)
}

// MoveMessages implements httpserver.Messages.
func (s *Source) MoveMessages(ctx context.Context, m backlog.Move) (moved backlog.Moved, err error) {
	if err := s.checkMove(ctx, m); err != nil {
		return moved, err
	}
	moved, err = s.Messages.Move(ctx, m)
	return moved, s.messagesError(err)
}

// checkMove returns why a move is not allowed, or nil. Like an AMQP client, the user needs permission
// to read from the queue and to write to the default exchange. The package "backlog" checks the
// exchange and the routing key of each retried message.
func (s *Source) checkMove(ctx context.Context, m backlog.Move) error {
	if _, err := s.readable(ctx, m.By, m.Vhost, m.From); err != nil {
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

// messagesError replaces an error that is caused by a change of leader or group with a clearer error.
func (s *Source) messagesError(err error) error {
	if errors.Is(err, backlog.ErrNotHere) || errors.Is(err, raftgroup.ErrNotLeader) {
		return cmp.Or(s.Life.Partitioned(), errors.New("another broker has become the queue's leader: try again"))
	}
	if errors.Is(err, queuegroup.ErrInTransit) {
		return apitypes.Refused("%w", err)
	}
	return err
}
