package queuegroup

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Many queues that each keep to their bound can still fill the memory. So during a memory alarm, a queue is also
// beyond its bound if it holds more than stuckBytes, and has settled nothing for stuckLooks looks.
const (
	stuckBytes = 256 << 10
	stuckLooks = 10
	lookTime   = time.Second
)

// fewMessages always fit into a queue's bound, because one message may be larger than that.
const fewMessages = 2

// Bound limits the memory of a queue whose only consumer may stall. The group only reports; it drops nothing.
type Bound struct {
	Bytes         int64 // of the ready and the unacked messages
	IsLowOnMemory func() bool
	// Exceeded gets the queue's messages and their memory. It runs once, on the loop's goroutine, and must not block.
	Exceeded func(messages uint64, bytes int64)
}

type boundQueue struct {
	Bound
	isWatched bool // a look is scheduled
	idleLooks int  // the looks since a message was last settled
}

// Bound watches a queue until it is deleted. It spares the queue while that has a length limit of its own.
// Safe from any goroutine. REQUIRES: the group is in memory.
func (g *Group) Bound(q entry.QueueID, b Bound) {
	g.loop.Call(func() {
		if _, exists := g.state.Queue(q); exists {
			g.bounds[q] = &boundQueue{Bound: b}
		}
	})
}

// checkBounds follows each entry.
func (g *Group) checkBounds(fx *queue.Effects) {
	if len(g.bounds) == 0 {
		return
	}
	for _, q := range fx.Deleted {
		delete(g.bounds, q)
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

func (g *Group) checkBound(q entry.QueueID, b *boundQueue) {
	use := g.state.MemoryUse(nil, q)
	bytes := use.Messages + use.Contents
	if bytes <= min(stuckBytes, b.Bytes) {
		b.idleLooks = 0
		return
	}
	info, _ := g.state.Queue(q)
	hasOwnLimit := info.Settings.LimitsLength || info.Settings.LimitsBytes
	isFull := bytes > b.Bytes && info.Messages > fewMessages
	isStuck := b.idleLooks >= stuckLooks && b.IsLowOnMemory()
	if !hasOwnLimit && (isFull || isStuck) {
		delete(g.bounds, q)
		b.Exceeded(info.Messages, bytes)
		return
	}
	if !b.isWatched {
		b.isWatched = true
		g.loop.CallLater(lookTime, func() { g.look(q, b) })
	}
}

func (g *Group) look(q entry.QueueID, b *boundQueue) {
	b.isWatched = false
	b.idleLooks++
	if g.bounds[q] == b {
		g.checkBound(q, b)
	}
}
