package metadata

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/registry"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// historyFlushTime limits the flush for a bind, so that one blocked publisher can't block all binds.
const historyFlushTime = time.Second

// Histories owns the waits that make an exchange's history complete before a bind copies it. A history is a queue
// with the exchange's recent messages, which each newly bound destination gets.
//
// A publish that was routed just before a bind does not go to the new destination. It should therefore reach the
// history before the history is copied. So such a bind starts a flush: each broker waits until the publishes that it
// has routed so far have reached their groups. See Flushes.
//
// The wait has a time limit, so no promise rests on it. It keeps the usual publishes in order, and serves those without
// a confirm. The others look for new bindings themselves: see topology.Entrant.
type Histories struct {
	base.Runtime
	state    *lockedState
	isAlone  func() bool // reports whether this broker is standalone
	others   *peers.AppliedIndexes
	observer Observer
	flushes  *Flushes
	contents *registry.Contents
}

// bound starts the flush for a bind. It is called when the entry at index has added bindings to the exchanges of
// these histories.
func (h *Histories) bound(index uint64, histories []*topology.Queue) {
	h.flushes.start(index, func(count uint64) {
		ctx, cancel := context.WithTimeout(h.Context, historyFlushTime)
		defer cancel()
		// No queue is relocated here. The call only waits until the connections have submitted the publishes that
		// they had already routed.
		h.observer.OnRelocated(ctx, count)
		for _, q := range histories {
			// The counts are not needed. The group answers this question only after this broker's earlier submissions,
			// so the answer shows that the publishes have reached the history.
			_, _, _ = h.contents.QueueCounts(ctx, q, groupmsg.Strict)
		}
	})
}

// AwaitHistory waits until the publishes from before the bind have reached the history q, and returns the queue's
// current record. The queue may move at any time, so the caller's read from that record's group is valid only if
// Contents.HasRelocated returns false afterwards.
func (h *Histories) AwaitHistory(ctx context.Context, q *topology.Queue) (*topology.Queue, error) {
	h.awaitHistoryFlush(ctx)
	return h.contents.Current(q), nil
}

// awaitHistoryFlush waits until the living brokers have flushed for all binds so far.
func (h *Histories) awaitHistoryFlush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, historyFlushTime)
	defer cancel()
	var index uint64
	h.state.view(func(s *topology.State) { index = s.Applied() })
	if h.isAlone() {
		h.flushes.awaitHere(ctx, index)
	} else {
		h.others.AwaitLivingFlushed(ctx, index)
	}
}
