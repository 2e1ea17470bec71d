package metadata

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// AwaitNext waits until this broker has applied an entry above the given topology.State.Applied.
func (m *Store) AwaitNext(ctx context.Context, applied uint64) error {
	return m.replica.await(ctx, applied+1)
}

// AwaitDemand is like gateway.Client.AwaitDemand, but follows the queue to another group. A queue that
// does not exist has no demand.
func (m *Store) AwaitDemand(ctx context.Context, vhost, name string, known bool) (bool, error) {
	var q *topology.Queue
	var applied uint64
	m.View(func(s *topology.State) { q, applied = s.Queue(vhost, name), s.Applied() })
	if q != nil {
		if group := m.Gateways.Get(q.Group); group != nil {
			if demand, err := group.AwaitDemand(ctx, q.ID, known); !errors.Is(err, queue.ErrNoQueue) {
				return demand, err
			}
		}
	}
	if known {
		return false, nil
	}
	return false, m.AwaitNext(ctx, applied)
}
