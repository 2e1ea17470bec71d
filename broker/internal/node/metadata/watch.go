package metadata

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// AwaitNext waits until this broker's topology.State.Applied is greater than the given index.
func (m *Store) AwaitNext(ctx context.Context, applied uint64) error {
	return m.replica.await(ctx, applied+1)
}

// AwaitFormatLevel waits until this broker's topology has at least the given format level.
func (m *Store) AwaitFormatLevel(ctx context.Context, level uint64) error {
	for {
		var applied, reached uint64
		m.View(func(s *topology.State) { applied, reached = s.Applied(), s.FormatLevel() })
		if reached >= level {
			return nil
		}
		if err := m.AwaitNext(ctx, applied); err != nil {
			return err
		}
	}
}

// AwaitDemand is like gateway.Client.AwaitDemand, but follows the queue to another group. If the queue
// does not exist, the demand is reported as false.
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
