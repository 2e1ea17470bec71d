package operations

import (
	"cmp"
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// queueAccess decides whether a user may reach a queue's messages now, and words the error if not.
type queueAccess struct {
	broker brokerState
	life   *lifecycle.State
}

// readable returns the queue if the user may read the queue's messages.
func (a *queueAccess) readable(ctx context.Context, user *login.Identity, vhost, name string) (q *topology.Queue, err error) {
	if err := a.broker.Serving(); err != nil {
		return nil, err
	}
	if err := checkRight(ctx, user, reading(vhost, name)); err != nil {
		return nil, err
	}
	a.broker.View(func(state *topology.State) { q = state.Queue(vhost, name) })
	if q == nil {
		return nil, apitypes.ErrNotFound
	}
	return q, nil
}

// readableDelays is like readable, but also finds the delay queue of an exchange that the user may read.
func (a *queueAccess) readableDelays(ctx context.Context, user *login.Identity, vhost, name string) (q *topology.Queue, err error) {
	exchange, isExchange := topology.CutDelayQueue(name)
	if !isExchange {
		return a.readable(ctx, user, vhost, name)
	}
	right := reading(vhost, exchange)
	right.Kind = topology.ExchangeKind
	if err := cmp.Or(a.broker.Serving(), checkRight(ctx, user, right)); err != nil {
		return nil, err
	}
	a.broker.View(func(state *topology.State) { q = topology.DelayQueue(state, vhost, exchange) })
	if q == nil {
		return nil, apitypes.ErrNotFound
	}
	return q, nil
}

// messagesError replaces an error that is caused by a change of leader or group with a clearer error.
func (a *queueAccess) messagesError(err error) error {
	switch {
	case errors.Is(err, backlog.ErrNotHere) || errors.Is(err, groupmsg.ErrMoved):
		return cmp.Or(a.life.Partitioned(), apitypes.ErrElsewhere)
	case errors.Is(err, raftgroup.ErrNotLeader): // The request may have taken effect.
		return cmp.Or(a.life.Partitioned(), errors.New("another broker has become the queue's leader: try again"))
	}
	return err
}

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
