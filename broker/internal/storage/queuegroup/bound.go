package queuegroup

import (
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Many subscribers that each keep to their bound can still fill the memory. So while that is low, a subscriber is also
// beyond its bound if one queue holds more than stuckBytes, and has settled nothing for stuckLooks looks.
const (
	stuckBytes = 256 << 10
	stuckLooks = 10
	lookTime   = time.Second
)

// fewMessages always fit into a queue's bound, because one message may be larger than that.
const fewMessages = 2

// Bound limits the memory of the queues of one subscriber, which may stall. The group only reports; it drops nothing.
type Bound struct {
	Subscriber    string // all its queues together keep to the first one's Bound
	Bytes         int64  // of the ready and the unacked messages
	IsLowOnMemory func() bool
	IsHeldUp      func() bool // the broker itself delays the deliveries, so the subscriber is not stuck
	// Exceeded gets the queues, their messages and their memory. It runs once, on the loop's goroutine, and must not block.
	Exceeded func(queues []entry.QueueID, messages uint64, bytes int64)
}

type subscriber struct {
	Bound
	queues map[entry.QueueID]*boundQueue
	bytes  int64 // Invariant: it is the sum of the queues' counted bytes
}

type boundQueue struct {
	of        *subscriber
	counted   int64 // the bytes that counted towards the bound at the last check
	isWatched bool  // a look is scheduled
	idleLooks int   // the looks since a message was last settled
}

func (b *boundQueue) count(bytes int64) {
	b.of.bytes += bytes - b.counted
	b.counted = bytes
}

// Bound watches a queue until it is deleted. It spares the queue while that has a length limit of its own.
// Safe from any goroutine. REQUIRES: the group is in memory.
func (g *Group) Bound(q entry.QueueID, b Bound) {
	g.loop.Call(func() {
		if _, exists := g.state.Queue(q); !exists {
			return
		}
		s := g.subscribers[b.Subscriber]
		if s == nil {
			s = &subscriber{Bound: b, queues: make(map[entry.QueueID]*boundQueue)}
			base.Put(&g.subscribers, b.Subscriber, s)
		}
		s.queues[q] = &boundQueue{of: s}
		g.bounds[q] = s.queues[q]
	})
}

func (g *Group) unbound(q entry.QueueID) {
	b := g.bounds[q]
	if b == nil {
		return
	}
	b.count(0)
	delete(g.bounds, q)
	delete(b.of.queues, q)
	if len(b.of.queues) == 0 {
		delete(g.subscribers, b.of.Subscriber)
	}
}

// checkBounds follows each entry.
func (g *Group) checkBounds(fx *queue.Effects) {
	if len(g.bounds) == 0 {
		return
	}
	for _, q := range fx.Deleted {
		g.unbound(q)
	}
	for _, c := range fx.Settled {
		if b := g.bounds[c.Queue]; b != nil {
			b.idleLooks = 0
		}
	}
	for _, q := range fx.Touched {
		if b := g.bounds[q]; b != nil {
			g.checkBound(q, b)
		}
	}
}

func (g *Group) memoryOf(q entry.QueueID) int64 {
	use := g.state.MemoryUse(nil, q)
	return use.Messages + use.Contents
}

// recount updates a queue's share of its bound. It reports whether the queue has a length limit of its own.
func (g *Group) recount(q entry.QueueID, b *boundQueue) (hasOwnLimit bool) {
	info, _ := g.state.Queue(q)
	hasOwnLimit = info.Settings.LimitsLength || info.Settings.LimitsBytes
	if hasOwnLimit || info.Messages <= fewMessages {
		b.count(0)
	} else {
		b.count(g.memoryOf(q))
	}
	return hasOwnLimit
}

// isFull recounts all queues before it returns true, because they may have shrunk since their last checks.
func (g *Group) isFull(s *subscriber) bool {
	if s.bytes <= s.Bytes {
		return false
	}
	for q, b := range s.queues {
		g.recount(q, b)
	}
	return s.bytes > s.Bytes
}

func (g *Group) checkBound(q entry.QueueID, b *boundQueue) {
	hasOwnLimit := g.recount(q, b)
	holdsMuch := g.memoryOf(q) > min(stuckBytes, b.of.Bytes)
	if !holdsMuch || b.of.IsHeldUp() {
		b.idleLooks = 0
	}
	isStuck := !hasOwnLimit && b.idleLooks >= stuckLooks && b.of.IsLowOnMemory()
	if isStuck || g.isFull(b.of) {
		g.reportExceeded(b.of)
		return
	}
	if holdsMuch && !b.isWatched {
		b.isWatched = true
		g.loop.CallLater(lookTime, func() { g.look(q, b) })
	}
}

func (g *Group) reportExceeded(s *subscriber) {
	var messages uint64
	var bytes int64
	queues := slices.Sorted(maps.Keys(s.queues))
	for _, q := range queues {
		info, _ := g.state.Queue(q)
		messages += info.Messages
		bytes += g.memoryOf(q)
		g.unbound(q)
	}
	s.Exceeded(queues, messages, bytes)
}

func (g *Group) look(q entry.QueueID, b *boundQueue) {
	b.isWatched = false
	b.idleLooks++
	if g.bounds[q] == b {
		g.checkBound(q, b)
	}
}
