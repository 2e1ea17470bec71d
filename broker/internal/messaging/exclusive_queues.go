package messaging

import (
	"context"
	"sync/atomic"
)

// exclusiveQueues records whether a connection owns exclusive queues. The topology has the queues themselves.
// Safe from any goroutine.
type exclusiveQueues struct {
	declared atomic.Bool
	deleting atomic.Bool
}

// willDeclare must precede the declaration of an exclusive queue. Otherwise deleteAll might leave the queue behind.
func (e *exclusiveQueues) willDeclare() { e.declared.Store(true) }

// mayExist reports whether willDeclare was called since the last deleteAll.
func (e *exclusiveQueues) mayExist() bool { return e.declared.Load() }

// areGivenUp reports whether the deletion of the connection's exclusive queues has begun.
func (e *exclusiveQueues) areGivenUp() bool { return e.deleting.Load() }

// deleteAll deletes the owner's exclusive queues. It waits for that until ctx ends.
func (e *exclusiveQueues) deleteAll(ctx context.Context, metadata Metadata, owner *clientInfo) {
	declared := e.declared.Swap(false)
	if !declared {
		return
	}
	e.deleting.Store(true)
	if err := metadata.DeleteOwned(ctx, owner.id); err != nil {
		owner.log.Warn("exclusive queues will be deleted later", "err", context.Cause(ctx))
	}
}
