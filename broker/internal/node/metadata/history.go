package metadata

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A publish that was routed just before a bind does not go to the new destination. If the exchange has a
// history, the publish must reach the history before the history is copied. So such a bind starts a flush
// on every broker, as a relocation does.

const (
	// historyFlushTime bounds that flush, so that one blocked publisher can't block all binds.
	historyFlushTime = time.Second
	// historyPoll is the polling interval of a bind that waits for a history's relocation.
	historyPoll = 10 * time.Millisecond
)

// historiesBound is called when the entry at index has added bindings to the exchanges of these histories.
func (r *replica) historiesBound(index uint64, histories []*topology.Queue) {
	if len(histories) == 0 || !r.isCurrent() { // A broker that is catching up has no clients yet.
		return
	}
	m := r.store
	r.startFlush(index, func(count uint64) {
		ctx, cancel := context.WithTimeout(m.Context, historyFlushTime)
		defer cancel()
		m.Observer.OnRelocated(ctx, count, nil)
		for _, q := range histories {
			_, _ = m.counted(ctx, q) // The answer follows all earlier submissions of this broker.
		}
	})
}

// AwaitHistory waits until one group has a whole history, and returns the history's record with that group.
// During a relocation, the messages must first arrive from the former group. Reading them there could fail,
// because that group releases each message that it has passed on. Another relocation may begin at any
// time, so the caller must call HasRelocated after it has read the messages.
func (m *Store) AwaitHistory(ctx context.Context, q *topology.Queue) (*topology.Queue, error) {
	m.awaitHistoryFlush(ctx)
	return m.AwaitCarried(ctx, q)
}

// AwaitCarried waits until a queue's former group has no ready or unacked messages of the queue, and
// returns the queue's current record.
func (m *Store) AwaitCarried(ctx context.Context, q *topology.Queue) (*topology.Queue, error) {
	for {
		q = m.current(q)
		left, err := m.formerCounts(ctx, q)
		if err != nil || left.Ready+left.Unacked == 0 {
			return q, err
		}
		if err := base.Sleep(ctx, historyPoll); err != nil {
			return nil, err
		}
	}
}

// HasRelocated reports whether a queue has changed its group since q was its record, even if it has come back.
// It costs one entry in the topology's log, because the old group may learn of the change before this
// broker does.
func (m *Store) HasRelocated(ctx context.Context, q *topology.Queue) (bool, error) {
	if err := m.CatchUp(ctx); err != nil {
		return false, err
	}
	return m.current(q).Arrival != q.Arrival, nil
}

// awaitHistoryFlush waits until the living brokers have flushed for all binds so far.
func (m *Store) awaitHistoryFlush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, historyFlushTime)
	defer cancel()
	var index uint64
	m.View(func(s *topology.State) { index = s.Applied() })
	if m.Cluster.Alone() {
		m.replica.awaitFlushed(ctx, index)
	} else {
		m.Cluster.Applied.AwaitLivingFlushed(ctx, index)
	}
}
