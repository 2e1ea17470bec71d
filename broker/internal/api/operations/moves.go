package operations

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// StartMove implements httpserver.Messages.
func (b *Backlog) StartMove(ctx context.Context, name, owner string, m backlog.Move) (apitypes.Move, error) {
	if err := cmp.Or(b.broker.Opened(), b.checkMove(ctx, m)); err != nil {
		return apitypes.Move{}, err
	}
	queue, last, err := b.store.Bounds(ctx, m)
	if err != nil {
		return apitypes.Move{}, b.access.messagesError(err)
	}
	if m.Until > 0 {
		last = min(last, m.Until)
	}
	request := apitypes.MoveRequest{
		Queue: m.From, To: m.To, Match: m.Match, After: strconv.FormatUint(uint64(m.After), 10), Until: strconv.FormatUint(uint64(last), 10),
	}
	for _, id := range m.IDs {
		request.IDs = append(request.IDs, strconv.FormatUint(uint64(id), 10))
	}
	return links.StartMove(ctx, b.metadata, links.NewMove{Vhost: m.Vhost, Name: name, Owner: owner, QueueID: queue, Request: request})
}

// ForecastMove implements httpserver.Messages.
func (b *Backlog) ForecastMove(ctx context.Context, m backlog.Move) (apitypes.DryRun, error) {
	if err := b.checkMove(ctx, m); err != nil {
		return apitypes.DryRun{}, err
	}
	found, err := b.store.Forecast(ctx, m)
	return found, b.access.messagesError(err)
}

// Moves implements httpserver.Messages.
func (b *Backlog) Moves(ctx context.Context, user *login.Identity, fresh bool) (moves []apitypes.Move, err error) {
	if err = b.broker.Opened(); err == nil && fresh {
		err = b.metadata.CatchUp(ctx)
	}
	if err != nil {
		return nil, err
	}
	var all []apitypes.Move
	b.broker.View(func(state *topology.State) { all = links.Moves(state) })
	for _, m := range all {
		if err := checkRight(ctx, user, reading(m.Vhost, m.Queue)); err == nil {
			moves = append(moves, m)
		} else if errors.Is(err, login.ErrUnavailable) {
			return nil, err
		}
	}
	return moves, nil
}

// StopMove implements httpserver.Messages.
func (b *Backlog) StopMove(ctx context.Context, vhost, name, user string) (apitypes.Move, error) {
	if err := b.broker.Serving(); err != nil {
		return apitypes.Move{}, err
	}
	return links.StopMove(ctx, b.metadata, vhost, name, cmp.Or(user, users.Operator))
}
