package operations

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// readableStream returns a stream that the user may read, and the way to its leader.
func (s *Source) readableStream(ctx context.Context, user *login.Identity, name apitypes.QueueName) (*topology.Queue, *gateway.Client, error) {
	q, err := s.readable(ctx, user, name.Vhost, name.Name)
	if err != nil {
		return nil, nil, err
	}
	if !q.IsStream() {
		return nil, nil, apitypes.Invalid("queue '%s' in vhost '%s' is not a stream", q.Name, q.Vhost)
	}
	group := s.Messages.Gateways.Get(q.Group)
	if group == nil {
		return nil, nil, s.messagesError(backlog.ErrNotHere)
	}
	return q, group, nil
}

// streamError turns a gateway's error into one of the API.
func streamError(err error) error {
	switch {
	case errors.Is(err, queue.ErrNoQueue):
		return apitypes.ErrNotFound
	case errors.Is(err, gateway.ErrNoNames):
		return apitypes.Refused("%w", err)
	}
	return err
}

// StoredOffsets implements httpserver.Offsets.
func (s *Source) StoredOffsets(ctx context.Context, user *login.Identity, stream apitypes.QueueName) (apitypes.StoredOffsets, error) {
	q, group, err := s.readableStream(ctx, user, stream)
	if err != nil {
		return apitypes.StoredOffsets{}, err
	}
	info, names, err := group.StreamNames(ctx, q.ID)
	all := apitypes.StoredOffsets{First: info.First, Next: info.Next, Offsets: []apitypes.StoredOffset{}, Producers: []apitypes.StoredSequence{}}
	for _, n := range names {
		if n.Producer {
			all.Producers = append(all.Producers, apitypes.StoredSequence{Name: n.Name, Sequence: n.Value})
		} else {
			all.Offsets = append(all.Offsets, apitypes.NewStoredOffset(n.Name, n.Value, info.First, info.Next))
		}
	}
	return all, streamError(err)
}
