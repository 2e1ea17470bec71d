package metadata

import (
	"cmp"
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Await waits until a condition holds in this broker's topology. It checks the condition after each change, under
// the read lock. It fails if ctx or the topology's loop ends first.
func (m *Store) Await(ctx context.Context, holds func(*topology.State) bool) error {
	var ended error
	err := base.Await(ctx, m.replica.applied.Next, func() (does bool) {
		m.View(func(s *topology.State) { does = holds(s) })
		if !does {
			ended = m.replica.loop.EndCause()
		}
		return does || ended != nil
	})
	return cmp.Or(err, ended)
}

// awaitApplied waits until the entry at index is applied here.
func (m *Store) awaitApplied(ctx context.Context, index uint64) error {
	if err := m.Await(ctx, func(s *topology.State) bool { return s.Applied() >= index }); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return nil
}

// AwaitNext waits until this broker's topology.State.Applied is greater than the given index.
func (m *Store) AwaitNext(ctx context.Context, applied uint64) error {
	return m.awaitApplied(ctx, applied+1)
}

// AwaitFormatLevel waits until this broker's topology has at least the given format level.
func (m *Store) AwaitFormatLevel(ctx context.Context, level uint64) error {
	return m.Await(ctx, func(s *topology.State) bool { return s.FormatLevel() >= level })
}

// AwaitUnheld waits until a queue is not held, or is deleted. A relocation holds a queue, which pauses its
// publishers, until the new group is ready. Meanwhile the queue's field Next names that group.
func (m *Store) AwaitUnheld(ctx context.Context, id entry.QueueID) error {
	return m.Await(ctx, func(s *topology.State) bool {
		q := s.QueueByID(id)
		return q == nil || q.Next == 0
	})
}

// AwaitDemand waits until a queue's demand changes, and returns the demand. A queue has demand while its consumers
// wait for messages. The argument lastDemand is the value that the caller already has. AwaitDemand may also return
// that same value, so callers call it in a loop.
//
// Each call looks up the queue's group, and so follows a relocation. A queue that doesn't exist has no demand.
func (m *Store) AwaitDemand(ctx context.Context, vhost, name string, lastDemand bool) (bool, error) {
	var q *topology.Queue
	var applied uint64
	m.View(func(s *topology.State) { q, applied = s.Queue(vhost, name), s.Applied() })
	if q != nil {
		if group := m.Gateways.Get(q.Group); group != nil {
			if demand, err := group.Requests.AwaitDemand(ctx, q.ID, lastDemand); !errors.Is(err, queue.ErrNoQueue) {
				return demand, err
			}
		}
	}
	// The queue is missing, so it has no demand. If lastDemand is true, that is a change, so return at once. Otherwise
	// wait for the topology's next entry, which may create or relocate the queue.
	if lastDemand {
		return false, nil
	}
	return false, m.AwaitNext(ctx, applied)
}
