package messaging

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The methods of this file delete the queues of MQTT sessions that have ended. They need no connection, because the
// session's client may be gone, and they check no rights. They take a queue's record instead of its name, so that a
// late call can't delete a newer queue of that name. A queue that is gone already causes no error.

// DeleteSessionQueue deletes a session's own queue.
func (s *Service) DeleteSessionQueue(ctx context.Context, q *topology.Queue) error {
	_, err := s.metadata.DeleteQueue(ctx, q, false, false)
	return err
}

// DeleteSharedQueue deletes the queue of a shared subscription, unless a session has joined the subscription
// meanwhile.
func (s *Service) DeleteSharedQueue(ctx context.Context, q *topology.Queue) error {
	_, err := s.metadata.Change(ctx, topology.AppendDeleteSharedQueue(nil, q))
	return err
}
