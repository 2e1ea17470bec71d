package backlog

import (
	"context"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// head is the first message of a queue.
type head struct {
	group entry.GroupID
	ref   entry.Ref
	// timestamp is the message's property, or nil.
	timestamp *uint64
}

// knownHeads remembers the last head of each queue. A monitor asks again and again, and the head of a long backlog is on disk.
type knownHeads struct {
	mu      sync.Mutex
	byQueue map[entry.QueueID]head
}

func (k *knownHeads) get(q entry.QueueID) head {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.byQueue[q]
}

// put forgets all heads if there are more than the limit. That drops the heads of deleted queues.
func (k *knownHeads) put(q entry.QueueID, h head, limit int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.byQueue == nil || len(k.byQueue) > limit {
		k.byQueue = make(map[entry.QueueID]head)
	}
	k.byQueue[q] = h
}

// HeadTimestamps returns the property timestamp of each queue's first message, ready or unacked. It leaves out the
// queues that this broker doesn't lead, and those that it could not read before ctx ended. The last argument is the number of all
// queues.
func (s *Store) HeadTimestamps(ctx context.Context, queues []*topology.Queue, existing int) map[entry.QueueID]*uint64 {
	byGroup := make(map[entry.GroupID][]entry.QueueID)
	for _, q := range queues {
		byGroup[q.Group] = append(byGroup[q.Group], q.ID)
	}
	reader := s.Bodies.Reader(ctx, new(slots.Slot))
	reader.StopReadingAhead()
	defer reader.Release()

	timestamps := make(map[entry.QueueID]*uint64)
	for group, ids := range base.InKeyOrder(byGroup) {
		for part := range slices.Chunk(ids, gateway.MaxCounted) { // The loop does other work in between.
			for q, ref := range base.InKeyOrder(s.firstMessages(ctx, group, part)) {
				h := s.heads.get(q)
				if h.group != group || h.ref != ref {
					if ctx.Err() != nil {
						continue
					}
					content, err := reader.Content(group, ref)
					if err != nil { // Most likely the message has left meanwhile.
						continue
					}
					h = head{group, ref, timestampOf(content.Properties)}
					s.heads.put(q, h, 2*existing)
				}
				timestamps[q] = h.timestamp
			}
		}
	}
	return timestamps
}

func timestampOf(properties amqp.RawProperties) *uint64 {
	if seconds, has := properties.Timestamp(); has {
		return &seconds
	}
	return nil
}

// firstMessages returns nothing unless this broker leads the group. It has a time limit of its own, so that slow reads
// of earlier groups don't hide the heads that are known already.
func (s *Store) firstMessages(ctx context.Context, group entry.GroupID, queues []entry.QueueID) map[entry.QueueID]entry.Ref {
	g := s.Groups.Get(group)
	if g == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), partTime)
	defer cancel()
	refs, _ := raftgroup.AskReadOnly(ctx, g.Loop(), func() map[entry.QueueID]entry.Ref {
		if g.Replica.Dispatcher == nil {
			return nil
		}
		refs := make(map[entry.QueueID]entry.Ref)
		for _, q := range queues {
			g.Replica.Dispatcher.BrowseInOrder(q, 0, func(m queue.Browsed) bool {
				refs[q] = m.Ref
				return false
			})
		}
		return refs
	})
	return refs
}
